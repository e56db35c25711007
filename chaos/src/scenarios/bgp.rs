//! A node with two links to a router (BIRD), and a client behind that which sends to a pod.

use std::net::{SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use netlink::Namespace;
use serde_json::json;
use testbed::demo::SETTLE;
use testbed::router::{Daemon, Router, next_hops};
use testbed::{PodSpec, wait_until};

use crate::run::Run;

const NODE: &str = "west-1";
const POD: &str = "routed";
const FILE: &str = "bgp.json";
/// So many that some take each link.
const FLOWS: usize = 16;
const PAUSE: Duration = Duration::from_millis(10);

struct Scene {
    router: Router,
    config: String,
    has_bfd: bool,
    pod: (String, SocketAddr),
}

pub(crate) fn router_restart(run: &mut Run) -> Result<()> {
    // BFD would rightly take a router that is gone for broken.
    with_router(run, false, |run, scene| {
        let (client, pod) = (scene.router.client.clone(), scene.pod.clone());
        let (sent, lost, _) = under_traffic(&client, &pod, || {
            run.inject("kill -9 the router's daemon");
            scene.router.kill()?;
            run.evidence(wait_for_peers(run, "last-error", "nothing listens")?);
            scene.router.start(&mut run.demo.mesh, Daemon::BirdAgain, &scene.config)?;
            scene.wait_until_routed(run)
        })?;
        ensure!(lost == 0, "{lost} of {sent} datagrams from behind the router were lost");
        run.passed("the router's client loses nothing", format!("{sent} datagrams"));
        run.repaired("both sessions are back");
        Ok(())
    })
}

pub(crate) fn link_cut(run: &mut Run) -> Result<()> {
    with_router(run, true, |run, scene| {
        let (sent, lost, gap) = under_traffic(&scene.router.client, &scene.pod, || {
            run.inject("the first link to the router drops all packets");
            scene.router.set_cut("bgp1", true)?;
            run.evidence(wait_for_peers(run, "bfd-state", "down")?);
            std::thread::sleep(Duration::from_secs(2));
            scene.router.set_cut("bgp1", false)?;
            scene.wait_until_routed(run)
        })?;
        ensure!(lost > 0, "no flow took the link that was cut");
        ensure!(gap < Duration::from_secs(1), "a flow had no answer for {gap:.2?}");
        run.passed(
            "every flow goes on within a second",
            format!("the longest gap is {gap:.2?}; {lost} of {sent} datagrams are lost"),
        );
        run.repaired("both links carry traffic again");
        Ok(())
    })
}

fn with_router(run: &mut Run, has_bfd: bool, disturb: impl FnOnce(&mut Run, &mut Scene) -> Result<()>) -> Result<()> {
    let (node, usual) = (run.node(NODE)?, run.agent(NODE)?.command_line().to_vec());
    let (mut router, mut config) = (Router::new(&mut run.demo.mesh, 1)?, String::new());
    // As in docs/bgp.md. With BIRD's default of 5, the node must wait a whole second before it gives up a link.
    config += "protocol bfd { interface \"*\" { multiplier 3; }; }";
    config += "router id 172.30.1.1; protocol device {} protocol direct { ipv4; interface \"lan\"; }
               protocol kernel { persist; graceful restart; merge paths; ipv4 { export where source = RTS_BGP; }; }";
    for link in [1, 2] {
        router.link(&node.netns, link, true)?;
        let bfd = if has_bfd { "on" } else { "off" };
        config += &format!(
            "protocol bgp {{ local as 65000; neighbor 172.30.{link}.2 as 65001; passive; graceful restart on; bfd {bfd};
             error wait time 1, 2; ipv4 {{ import all; export where source = RTS_DEVICE; }}; }}"
        );
    }
    router.start(&mut run.demo.mesh, Daemon::Bird, &config)?;
    let pod = run.demo.mesh.add_pod("west", 0, PodSpec::new("demo", POD, POD))?;
    let mut scene = Scene { pod: (pod.netns.clone(), SocketAddr::new(pod.ip(false), 7)), router, config, has_bfd };
    let manifests = run.demo.mesh.manifests("west")?;
    manifests.write(FILE, &scene.objects())?;
    let result = run
        .restart_agent_as(NODE, [&usual[..], &["--enable-bgp-control-plane".to_owned()]].concat())
        .and_then(|()| scene.wait_until_routed(run))
        .and_then(|()| disturb(run, &mut scene));
    manifests.remove(FILE)?;
    drop(scene);
    run.restart_agent_as(NODE, usual)?;
    run.demo.mesh.remove_pod(POD).and(result)
}

impl Scene {
    fn objects(&self) -> String {
        let peer = |link| json!({"name": format!("link{link}"), "peerAddress": format!("172.30.{link}.1"), "peerConfigRef": {"name": "chaos"}});
        let family = json!({"afi": "ipv4", "safi": "unicast", "advertisements": {}, "import": [{"cidr": self.router.network(false).to_string()}]});
        let instance = json!({"name": "main", "localASN": 65001, "peers": [peer(1), peer(2)]});
        let specs = [
            (
                "ClusterConfig",
                json!({"nodeSelector": {"matchLabels": {"kubernetes.io/hostname": NODE}}, "bgpInstances": [instance]}),
            ),
            (
                "PeerConfig",
                json!({"gracefulRestart": {"enabled": true}, "bfd": {"enabled": self.has_bfd}, "families": [family]}),
            ),
            ("Advertisement", json!({"advertisements": [{"advertisementType": "PodCIDR"}]})),
        ];
        let object = |(kind, spec)| json!({"apiVersion": "cilium.io/v2", "kind": format!("CiliumBGP{kind}"), "metadata": {"name": "chaos"}, "spec": spec});
        json!({"apiVersion": "v1", "kind": "List", "items": specs.map(object)}).to_string()
    }

    fn wait_until_routed(&self, run: &Run) -> Result<()> {
        let node = run.node(NODE)?;
        wait_until("both links are in use", SETTLE * 4, || {
            let peers = run.demo.mesh.causeway(&node, &["bgp", "peers"])?;
            ensure!(
                peers.matches("established").count() == 2 && (!self.has_bfd || peers.matches(" up ").count() == 2),
                "{peers}"
            );
            ensure!(next_hops(&node.netns, self.router.network(false))?.len() == 2, "the node lacks a route");
            ensure!(next_hops(&self.router.netns, node.range4)?.len() == 2, "the router lacks a route");
            Ok(())
        })
    }
}

/// Returns what the agent says, once that is true of its first peer.
fn wait_for_peers(run: &Run, field: &str, part: &str) -> Result<String> {
    wait_until("the agent notices", SETTLE * 2, || {
        let peers: serde_json::Value =
            serde_json::from_str(&run.demo.mesh.causeway(&run.node(NODE)?, &["bgp", "peers", "-o", "json"])?)?;
        ensure!(peers[0][field].as_str().is_some_and(|text| text.contains(part)), "{peers}");
        Ok(format!("the agent says: {field} {}", peers[0][field]))
    })
}

/// Returns how many datagrams were sent while `work` ran, how many got no answer, and the longest time that a flow had none.
fn under_traffic(
    client: &str,
    (pod, to): &(String, SocketAddr),
    work: impl FnOnce() -> Result<()>,
) -> Result<(u64, u64, Duration)> {
    let server = Namespace::open(pod)?.enter(|| UdpSocket::bind(to))??;
    server.set_read_timeout(Some(Duration::from_secs(1)))?;
    let is_done = AtomicBool::new(false);
    let flow = || {
        let socket = Namespace::open(client)?.enter(|| UdpSocket::bind("0.0.0.0:0"))??;
        socket.set_nonblocking(true)?;
        let (mut sent, mut answered, mut last, mut gap, mut end) =
            (0, 0, Instant::now(), Duration::ZERO, None::<Instant>);
        while end.is_none_or(|end| answered < sent && end.elapsed() < Duration::from_millis(500)) {
            if end.is_none() {
                // Without a route it is lost like any other.
                let _ = socket.send_to(b"x", to);
                (sent, end) = (sent + 1, is_done.load(Ordering::Relaxed).then(Instant::now));
            }
            std::thread::sleep(PAUSE);
            while socket.recv(&mut [0]).is_ok() {
                (answered, gap, last) = (answered + 1, gap.max(last.elapsed()), Instant::now());
            }
        }
        anyhow::Ok((sent, sent - answered, gap.max(last.elapsed().saturating_sub(Duration::from_millis(500)))))
    };
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while server.recv_from(&mut [0]).map(|(_, from)| server.send_to(b"x", from)).is_ok()
                || !is_done.load(Ordering::Relaxed)
            {}
        });
        let flows: Vec<_> = (0..FLOWS).map(|_| scope.spawn(flow)).collect();
        let result = work();
        is_done.store(true, Ordering::Relaxed);
        result?;
        flows.into_iter().try_fold((0, 0, Duration::ZERO), |all, flow| {
            let (sent, lost, gap) = flow.join().ok().context("a flow has died")??;
            Ok((all.0 + sent, all.1 + lost, all.2.max(gap)))
        })
    })
}
