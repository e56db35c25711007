//! The ways in which the first node can peer, and what it says when it cannot.

use std::io::{Read, Write};
use std::net::TcpListener;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::router::{Daemon, Router, next_hops};
use testbed::wait_until;

use super::{WITHIN, client_of, families, loses_nothing, write};
use crate::traffic::cluster::Cluster;
use crate::traffic::peer::PORT;

const ALARMS: &str = "statedb show alarms";

pub(super) fn all(cluster: &mut Cluster) -> Result<()> {
    write(
        &cluster.mesh,
        "Advertisement",
        "pods",
        &json!({"advertisements": [{"advertisementType": "PodCIDR", "attributes": {"localPreference": 250}}]}),
    )?;
    let mut router = Router::new(&mut cluster.mesh, 1)?;
    router.link(&cluster.nodes[0].netns, 1, true)?;
    password_and_hops(cluster, &mut router).context("a password and several hops")?;
    garbage(cluster, &router).context("a peer that sends garbage")?;
    learning(cluster, &mut router).context("learning")?;
    unnumbered(cluster).context("no numbers")?;

    let policy = json!({"apiVersion": "cilium.io/v2alpha1", "kind": "CiliumBGPPeeringPolicy", "metadata": {"name": "old"}, "spec": {}});
    cluster.mesh.manifests("east")?.write("old.json", &policy.to_string())?;
    cluster.shows(ALARMS, "into a CiliumBGPClusterConfig")
}

fn peer_with(cluster: &Cluster, instance: Value, mut peer: Value) -> Result<()> {
    (peer["name"], peer["peerConfigRef"]) = ("tor".into(), json!({"name": "tor"}));
    let mut instance = instance;
    (instance["name"], instance["peers"]) = ("main".into(), json!([peer]));
    let spec =
        json!({"nodeSelector": {"matchLabels": {"kubernetes.io/hostname": "east-1"}}, "bgpInstances": [instance]});
    write(&cluster.mesh, "ClusterConfig", "rack", &spec)
}

fn bird(protocols: &str) -> String {
    let kernel = |family: &str| {
        format!("protocol kernel {{ persist; graceful restart; {family} {{ export where source = RTS_BGP; }}; }}")
    };
    format!(
        "log stderr all; router id 172.30.1.1; protocol device {{}} protocol bfd {{}} {} {} {protocols}",
        kernel("ipv4"),
        kernel("ipv6")
    )
}

/// The peer is behind the router. In the end it opens the connection itself, and is in our AS, whose number needs four bytes.
fn password_and_hops(cluster: &mut Cluster, router: &mut Router) -> Result<()> {
    let (node, mut far) = (&cluster.nodes[0], Router::new(&mut cluster.mesh, 2)?);
    router.link(&far.netns, 2, true)?;
    far.run("ip route add default via 172.30.2.1")?;
    node.run("ip route add 172.30.2.0/24 via 172.30.1.1")?;
    let protocol = |asn: u32, more: &str| {
        bird(&format!(
            "protocol bgp {{ local 172.30.2.2 as {asn}; neighbor 172.30.1.2 port 1790 as 4200000001; multihop; password \"hunter2\"; {more}
             error wait time 1, 2; connect delay time 1; connect retry time 2; ipv4 {{ import all; export none; }}; }}"
        ))
    };
    let secret = |mesh: &testbed::Mesh, password: &str| {
        let metadata = json!({"namespace": "kube-system", "name": "tor"});
        let secret =
            json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": {"password": password}});
        mesh.manifests("east")?.write("secret.json", &secret.to_string())
    };
    let config = |more: Value| {
        let mut spec =
            json!({"authSecretRef": "tor", "families": [families()[0]], "timers": {"connectRetryTimeSeconds": 1}});
        more.as_object().into_iter().flatten().for_each(|(key, value)| spec[key] = value.clone());
        spec
    };
    far.start(&mut cluster.mesh, Daemon::Bird, &protocol(65000, "passive; bfd on;"))?;
    write(&cluster.mesh, "PeerConfig", "tor", &config(json!({})))?;
    peer_with(cluster, json!({"localASN": 4_200_000_001u32}), json!({"peerAddress": "172.30.2.2", "peerASN": 65009}))?;
    cluster.shows(ALARMS, "BGP peer main/tor has no session: Secret kube-system/tor")?;
    secret(&cluster.mesh, "hunter3")?;
    cluster.shows("bgp peers", "ebgpMultihop")?;
    write(&cluster.mesh, "PeerConfig", "tor", &config(json!({"ebgpMultihop": 2, "bfd": {"enabled": true}})))?;
    cluster.shows("bgp peers", "the same password")?;
    secret(&cluster.mesh, "hunter2")?;
    cluster.shows(ALARMS, "has no session: the peer is in AS 65000, but peerASN is 65009")?;
    peer_with(cluster, json!({"localASN": 4_200_000_001u32}), json!({"peerAddress": "172.30.2.2"}))?;
    let has = |far: &Router, part: &str| {
        wait_until(part, WITHIN, || {
            let route = far.birdc("show route all 10.1.1.0/24")?;
            ensure!(route.contains(part), "{route}");
            Ok(())
        })
    };
    has(&far, "BGP.as_path: 4200000001")?;
    cluster.shows("bgp peers -o json", r#""bfd-state": "up""#)?;
    let updates = || {
        let text = far.birdc("show protocols all bgp1")?;
        anyhow::Ok(
            text.split_once("Import updates:")
                .and_then(|(_, rest)| rest.split_whitespace().next())
                .context("no count")?
                .parse::<u32>()?,
        )
    };
    let before = updates()?;
    far.birdc("reload in bgp1")?;
    wait_until("the route is sent again", WITHIN, || (updates()? > before).then_some(()).context("not yet"))?;
    cluster.mesh.manifests("east")?.remove("secret.json")?;
    cluster.shows(ALARMS, "keeps its earlier settings")?;
    has(&far, "BGP.as_path")?;

    secret(&cluster.mesh, "hunter2")?;
    write(&cluster.mesh, "PeerConfig", "tor", &config(json!({"transport": {"peerPort": 9}})))?;
    peer_with(
        cluster,
        json!({"localASN": 4_200_000_001u32, "localPort": 1790}),
        json!({"peerAddress": "172.30.2.2", "peerASN": 4_200_000_001u32}),
    )?;
    far.start(&mut cluster.mesh, Daemon::Bird, &protocol(4_200_000_001, ""))?;
    has(&far, "BGP.local_pref: 250")
}

/// Each costs the session, with the right NOTIFICATION, and the agent comes again.
fn garbage(cluster: &Cluster, router: &Router) -> Result<()> {
    let listener = netlink::Namespace::open(&router.netns)?.enter(|| TcpListener::bind("172.30.1.1:1791"))??;
    listener.set_nonblocking(true)?;
    write(&cluster.mesh, "PeerConfig", "tor", &json!({"transport": {"peerPort": 1791}}))?;
    peer_with(cluster, json!({"localASN": 65001}), json!({"peerAddress": "172.30.1.1"}))?;
    let message = |kind: u8, body: &[u8]| [&[0xff; 16][..], &[0, 19 + body.len() as u8, kind], body].concat();
    let greeting = [message(1, &[4, 0, 1, 0, 90, 1, 1, 1, 1, 0]), message(4, &[])].concat();
    for (bytes, error) in
        [(b"HTTP/1.1 400 Bad Request\r\n".to_vec(), [1, 1]), ([greeting, message(2, &[0xff; 9])].concat(), [3, 1])]
    {
        let ((mut stream, _), mut answer) =
            (wait_until("the agent connects", WITHIN, || Ok(listener.accept()?))?, Vec::new());
        stream.set_read_timeout(Some(WITHIN))?;
        stream.write_all(&bytes)?;
        stream.read_to_end(&mut answer)?;
        ensure!(answer.ends_with(&message(3, &error)), "{answer:?}");
    }
    Ok(())
}

/// Over IPv6, with the default gateway. cilium/cilium#23464 asks for routes in the kernel.
fn learning(cluster: &mut Cluster, router: &mut Router) -> Result<()> {
    let offered = ["198.18.1.0/24", "198.19.0.0/25", "10.1.2.0/25", "192.168.240.0/25", "100.64.0.0/10"]
        .map(|it| format!("route {it} blackhole;"));
    let config = bird(&format!(
        "protocol static {{ ipv4; {} }} protocol static {{ ipv6; route fd18:1::/64 blackhole; }}
         protocol bgp {{ local as 65000; neighbor fd30:1::2 as 65001; passive; graceful restart on; error wait time 1, 2;
         ipv4 {{ import all; export all; extended next hop; }}; ipv6 {{ import all; export all; }}; }}",
        offered.concat()
    ));
    router.start(&mut cluster.mesh, Daemon::Bird, &config)?;
    let (client, node) = (client_of(router)?, cluster.nodes[0].netns.clone());
    cluster.nodes[0].run("ip route add default via fd30:1::1")?;
    let mut spec = json!({"gracefulRestart": {"enabled": true}, "families": [{"afi": "ipv4", "safi": "unicast"}]});
    write(&cluster.mesh, "PeerConfig", "tor", &spec)?;
    let discovery = json!({"mode": "DefaultGateway", "defaultGateway": {"addressFamily": "ipv6"}});
    peer_with(cluster, json!({"localASN": 65001}), json!({"autoDiscovery": discovery, "peerASN": 65000}))?;
    cluster.shows("bgp routes received", "198.18.1.0/24")?;
    let learnt = |wanted: &[&str]| {
        wait_until(&format!("the node has learnt {wanted:?}"), WITHIN, || {
            let routes = testbed::run(&node, &["sh", "-c", "ip route show proto 203; ip -6 route show proto 203"])?;
            ensure!(routes.lines().filter_map(|line| line.split(' ').next()).eq(wanted.iter().copied()), "{routes}");
            Ok(())
        })
    };
    learnt(&[]).context("without a filter")?;

    spec["families"] = families();
    let rules = spec["families"][0]["import"].as_array_mut().context("a list")?;
    rules.extend(["10.0.0.0/8", "192.168.0.0/16"].map(|range| json!({"cidr": range, "maxLength": 32})));
    write(&cluster.mesh, "PeerConfig", "tor", &spec)?;
    let both = ["198.18.1.0/24", "fd18:1::/64"];
    learnt(&both)?;
    for own in ["10.1.2.0/24", "192.168.240.0/24"] {
        cluster.shows("bgp routes received", &format!("refused: the node has its own route to {own}"))?;
    }
    ensure!(router.expect("10.1.1.0/24".parse()?, 1, WITHIN)? == ["fd30:1::2".parse()?].into(), "an IPv6 next hop");
    router.expect(cluster.mesh.node("east-1")?.range6, 1, WITHIN)?;
    let flows = [false, true].map(|ipv6| (&client, cluster.near.at(ipv6, PORT)));
    loses_nothing(&flows, || {
        cluster.restart_agent("east-1")?;
        cluster.shows("bgp routes received", "installed")?;
        router.kill()?;
        cluster.shows("bgp peers", "nothing listens")?;
        router.start(&mut cluster.mesh, Daemon::BirdAgain, &config.replace("route 100.64.0.0/10 blackhole;", ""))?;
        wait_until("the stale route has gone", WITHIN, || {
            ensure!(!cluster.causeway("bgp routes received")?.contains("100.64."));
            Ok(())
        })
    })?;
    learnt(&both)?;

    spec["families"][0]["maxPrefixes"] = 2.into();
    write(&cluster.mesh, "PeerConfig", "tor", &spec)?;
    cluster.shows("bgp peers", "more than 2 prefixes of ipv4")?;
    cluster.mesh.manifests("east")?.remove("ClusterConfig-rack.json")?;
    cluster.nodes[0].run("ip -6 route del default")?;
    learnt(&[])
}

/// cilium/cilium#22132.
fn unnumbered(cluster: &mut Cluster) -> Result<()> {
    let mut router = Router::new(&mut cluster.mesh, 3)?;
    router.link(&cluster.nodes[0].netns, 3, false)?;
    let config = "router bgp 65000\n bgp router-id 1.1.1.1\n no bgp ebgp-requires-policy\n neighbor bgp3 interface remote-as external\n \
                  neighbor bgp3 bfd\n address-family ipv4 unicast\n  network 198.18.3.0/24\n exit-address-family\n \
                  address-family ipv6 unicast\n  neighbor bgp3 activate\n  network fd18:3::/64\n exit-address-family\n";
    router.start(&mut cluster.mesh, Daemon::Frr, config)?;
    write(
        &cluster.mesh,
        "PeerConfig",
        "tor",
        &json!({"bfd": {"enabled": true}, "families": families(), "timers": {"connectRetryTimeSeconds": 2}}),
    )?;
    peer_with(cluster, json!({"localASN": 65001}), json!({"interface": "bgp3"}))?;
    let (client, node) = (client_of(&router)?, cluster.mesh.node("east-1")?.clone());
    for (ipv6, range) in [(false, node.range4), (true, node.range6)] {
        router.expect(range, 1, WITHIN)?;
        wait_until("the way back is learnt", WITHIN, || {
            next_hops(&node.netns, router.network(ipv6))?.pop_first().context("no route")
        })?;
        client.exchange(cluster.near.at(ipv6, PORT))?;
    }
    cluster.shows("bgp peers -o json", r#""bfd-state": "up""#)?;
    router.set_cut("bgp3", true)?;
    cluster.shows("bgp peers", "BFD has found the path broken")?;
    router.set_cut("bgp3", false)?;
    cluster.shows("bgp peers", "established")?;
    router.expect(node.range4, 1, WITHIN)?;
    // Without graceful restart, the router is told.
    cluster.mesh.agents.get_mut("east-1").context("the node has an agent")?.stop()?;
    router.expect(node.range4, 0, WITHIN)?;
    cluster.mesh.restart(|parts| parts.agents.get_mut("east-1"))
}
