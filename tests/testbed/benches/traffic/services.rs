//! Through a Service. Causeway and two kube-proxies follow one API server, and their servers have the same address.

use std::net::{IpAddr, Ipv4Addr};
use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testbed::{KubeApiServer, Mesh};

use crate::clusters::{self, Clusters, FAST, RELEASE, USUAL};
use crate::load::{PORTS, Path, Target};
use crate::peers::{self, FIRST_PORT};
use crate::rounds::{Aim, Rounds};

const SIZES: [usize; 4] = [1, 100, 1000, 10_000];
const SERVICES: &str = "/api/v1/namespaces/default/services";
const SLICES: &str = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices";
/// After this time kube-proxy writes a change at once.
const MIN_SYNC_PERIOD: Duration = Duration::from_millis(1100);

/// The sides. The first three follow the API server.
const PER_PACKET: usize = 0;
const KUBE_PROXIES: [(usize, &str); 2] = [(1, "iptables"), (2, "nftables")];
const POD_SOCKET: usize = 3;
const NODE_SOCKET: usize = 4;
const RELEASE_PER_PACKET: usize = 5;
const RELEASE_SOCKET: usize = 6;
/// Ours, each with the side of the release that is most like it.
const OURS: [(usize, &str, usize); 3] = [
    (PER_PACKET, "per packet", RELEASE_PER_PACKET),
    (POD_SOCKET, "at a pod's socket", RELEASE_SOCKET),
    (NODE_SOCKET, "at the node's socket", RELEASE_SOCKET),
];

pub(crate) fn compare(clusters: &mut Clusters) -> Result<()> {
    let (server, mut targets) = (clusters[USUAL].pod("near")?.ip(false), Vec::new());
    let paths = paths(clusters, server)?;
    let api = &clusters[USUAL].kubernetes["east"];
    // The chart's Services have random addresses, which may be among ours. No pod is behind them here.
    api.delete("/api/v1/namespaces/kube-system/services")?;
    for size in SIZES {
        clusters.iter().try_for_each(|mesh| add(mesh, targets.len()..size))?;
        targets.extend((targets.len()..size).map(target));
        for path in &paths {
            targets.iter().try_for_each(|target| wait(path, *target, true, Duration::from_millis(200)))?;
        }
        let connections = Rounds::take(41, &paths, |path| path.connections_in_turn([&targets, &path.direct]))?;
        report(&connections, &format!("{size} Services, connect, request, close"), Some(&size) == SIZES.last());
        let exchange = |path: &Path| Ok([path.exchanges(targets[size / 2])?[0], path.exchanges(path.direct[0])?[0]]);
        report(&Rounds::take(15, &paths, exchange)?, &format!("{size} Services, request and response"), false);
        let changes = (0..5).map(|_| change(api, &paths[..3], server)).collect::<Result<_>>()?;
        let name = format!("{size} Services, until a changed endpoint is live");
        beside_kube_proxy(&Rounds(changes), PER_PACKET, &name, "ms", None);
    }
    Ok(())
}

fn paths(clusters: &mut Clusters, server: IpAddr) -> Result<Vec<Path>> {
    let both = |mesh: &Mesh| {
        let of_pod = clusters::path(mesh, "near")?;
        anyhow::Ok((of_pod.with_client(&mesh.node("east-1")?.netns)?, of_pod))
    };
    let (node, pod) = both(&clusters[USUAL])?;
    let [iptables, nftables] =
        KUBE_PROXIES.map(|(side, mode)| peers::routed(&mut clusters[USUAL], 53 + side as u8, server, mode));
    let mut paths = vec![pod, iptables?, nftables?, clusters::path(&clusters[FAST], "near")?, node];
    if let Some(release) = clusters.get(RELEASE) {
        let (node, pod) = both(release)?;
        paths.extend([pod, node]);
    }
    Ok(paths)
}

fn add(mesh: &Mesh, numbers: Range<usize>) -> Result<()> {
    let server = mesh.pod("near")?.ip(false);
    let slice = |number| slice(number, server, port(number));
    if let Some(api) = mesh.kubernetes.get("east") {
        api.create_all(SERVICES, numbers.clone().map(service))?;
        return api.create_all(SLICES, numbers.map(slice));
    }
    for part in Vec::from_iter(numbers).chunks(100) {
        let objects =
            Vec::from_iter(part.iter().flat_map(|number| [service(*number), slice(*number)].map(|it| it.to_string())));
        mesh.manifests("east")?.write(&format!("services-{}.yaml", part[0]), &objects.join("\n---\n"))?;
    }
    Ok(())
}

/// Each side has its time through Services, and that straight to the backend.
fn report(rounds: &Rounds<2>, name: &str, has_aims: bool) {
    let added = |round: &[[f64; 2]], side: usize| round[side][0] - round[side][1];
    for (side, how, released) in OURS {
        let name = format!("{name}, {how}");
        if side != NODE_SOCKET {
            beside_kube_proxy(rounds, side, &name, "us", has_aims.then_some(Aim::AtMost(0.7)));
        }
        rounds.print(&format!("{name}, added"), "us", None, |round| added(round, side));
        if has_aims && rounds.0.iter().all(|round| round.len() > released) {
            let ratio = |round: &[[f64; 2]]| added(round, side) / added(round, released);
            rounds.print(&format!("{name}, added, against the release"), "x", Some(Aim::AtMost(0.5)), ratio);
        }
    }
}

fn beside_kube_proxy<const N: usize>(rounds: &Rounds<N>, side: usize, name: &str, unit: &str, aim: Option<Aim>) {
    rounds.print(name, unit, None, |round| round[side][0]);
    for (peer, mode) in KUBE_PROXIES {
        rounds.print(&format!("{name}, against kube-proxy with {mode}"), "x", aim, |round| {
            round[side][0] / round[peer][0]
        });
    }
}

/// Milliseconds from the start of the client that changes the EndpointSlice until a connection succeeds, on each path.
fn change(api: &KubeApiServer, paths: &[Path], server: IpAddr) -> Result<Vec<[f64; 1]>> {
    api.apply(SLICES, &slice(0, server, FIRST_PORT - 1))?;
    paths.iter().try_for_each(|path| wait(path, target(0), false, Duration::from_millis(50)))?;
    std::thread::sleep(MIN_SYNC_PERIOD);
    let began = Instant::now();
    let until_live =
        |path| wait(path, target(0), true, Duration::from_millis(2)).map(|()| [began.elapsed().as_secs_f64() * 1e3]);
    std::thread::scope(|scope| {
        let waiting: Vec<_> = paths.iter().map(|path| scope.spawn(move || until_live(path))).collect();
        api.apply(SLICES, &slice(0, server, port(0)))?;
        waiting.into_iter().map(|thread| thread.join().expect("waiting does not panic")).collect()
    })
}

fn wait(path: &Path, target: Target, is_open: bool, pause: Duration) -> Result<()> {
    let began = Instant::now();
    while path.is_open(target)? != is_open {
        ensure!(began.elapsed() < Duration::from_secs(600), "{} does not follow its EndpointSlice", target.0);
        std::thread::sleep(pause);
    }
    Ok(())
}

fn target(number: usize) -> Target {
    ((Ipv4Addr::from(Ipv4Addr::new(10, 96, 1, 0).to_bits() + number as u32), 80).into(), number % PORTS)
}

fn port(number: usize) -> u16 {
    FIRST_PORT + (number % PORTS) as u16
}

fn service(number: usize) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Service", "metadata": {"namespace": "default", "name": format!("s{number}")},
        "spec": {"clusterIP": target(number).0.ip(), "ports": [{"port": 80}]},
    })
}

fn slice(number: usize, server: IpAddr, port: u16) -> Value {
    let name = format!("s{number}");
    json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
        "metadata": {"namespace": "default", "name": name, "labels": {"kubernetes.io/service-name": name}},
        "addressType": "IPv4", "endpoints": [{"addresses": [server]}], "ports": [{"port": port}],
    })
}
