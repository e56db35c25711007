//! Through a Service. Causeway and two kube-proxies follow one API server, and their servers have the same address.

use std::net::{IpAddr, Ipv4Addr};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testbed::{KubeApiServer, Mesh};

use crate::load::{PORTS, Path, Target};
use crate::peers::{self, FIRST_PORT};
use crate::rounds::Rounds;

const SIZES: [usize; 4] = [1, 100, 1000, 10_000];
const SIDES: [&str; 4] = ["Causeway", "kube-proxy, iptables", "kube-proxy, nftables", "Causeway at the socket"];
const SERVICES: &str = "/api/v1/namespaces/default/services";
const SLICES: &str = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices";
/// After this time kube-proxy writes a change at once.
const MIN_SYNC_PERIOD: Duration = Duration::from_millis(1100);

pub(crate) fn compare(mesh: &mut Mesh) -> Result<()> {
    let server = mesh.pod("near")?.ip(false);
    let ours = Path::open(&mesh.pod("client")?.netns, &mesh.pod("near")?.netns, server, FIRST_PORT)?;
    let from_node = ours.with_client(&mesh.node("east-1")?.netns)?;
    let paths = [
        ours,
        peers::routed(mesh, 54, server, Some("iptables"))?,
        peers::routed(mesh, 55, server, Some("nftables"))?,
        from_node,
    ];
    let (api, mut targets) = (&mesh.kubernetes["east"], Vec::new());
    for size in SIZES {
        api.create_all(SERVICES, (targets.len()..size).map(service))?;
        api.create_all(SLICES, (targets.len()..size).map(|number| slice(number, server, port(number))))?;
        targets.extend((targets.len()..size).map(target));
        for path in &paths {
            targets.iter().try_for_each(|target| wait(path, *target, true, Duration::from_millis(200)))?;
        }
        let rounds = Rounds::take(15, &paths, |path| {
            let ([connection], [direct_connection]) = (path.connections(&targets)?, path.connections(&path.direct)?);
            let ([exchange, _], [direct_exchange, _]) =
                (path.exchanges(targets[size / 2])?, path.exchanges(path.direct[0])?);
            Ok([connection, direct_connection, exchange, direct_exchange])
        })?;
        for (what, at) in [("connect, request, close", 0), ("request and response", 2)] {
            let name = |part: &str| format!("{size} Services, {what}, {part}");
            report(&rounds, &name(""), "us", at);
            for (side, aim) in [(0, 4.0), (3, 1.5)] {
                let added = |round: &[[f64; 4]]| round[side][at] - round[side][at + 1];
                rounds.print(&name(&format!("added by {}", SIDES[side])), "us", Some(aim), added);
            }
        }
        let changes = (0..5).map(|_| change(api, &paths[..3], server)).collect::<Result<_>>()?;
        report(&Rounds(changes), &format!("{size} Services, until a changed endpoint is live, "), "ms", 0);
    }
    Ok(())
}

fn report<const N: usize>(rounds: &Rounds<N>, name: &str, unit: &str, at: usize) {
    rounds.print(&format!("{name}{}", SIDES[0]), unit, None, |round| round[0][at]);
    for peer in [1, 2] {
        rounds.print(&format!("{name}against {}", SIDES[peer]), "x", None, |round| round[0][at] / round[peer][at]);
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
    json!({"metadata": {"name": format!("s{number}")}, "spec": {"clusterIP": target(number).0.ip(), "ports": [{"port": 80}]}})
}

fn slice(number: usize, server: IpAddr, port: u16) -> Value {
    let name = format!("s{number}");
    json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
        "metadata": {"name": name, "labels": {"kubernetes.io/service-name": name}},
        "addressType": "IPv4", "endpoints": [{"addresses": [server]}], "ports": [{"port": port}],
    })
}
