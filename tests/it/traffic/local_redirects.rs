//! CiliumLocalRedirectPolicies: by address, and with CoreDNS as a cache in front of a Service.

use std::net::{IpAddr, SocketAddr};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::demo::SETTLE;
use testbed::dns::{self, REFUSED, Server, Transport};
use testbed::{PodSpec, wait_until};

use super::bgp::documented;
use super::cluster::Cluster;
use super::peer::{ANSWER, PORT, Peer};

const KIND: &str = "CiliumLocalRedirectPolicy";
const SERVICE: [&str; 2] = ["10.96.9.10", "fd96:9::10"];
/// What `who.ok.test` resolves to at the Service's backend, and at the cache.
const ANSWERS: [[u8; 4]; 2] = [[192, 0, 2, 1], [192, 0, 2, 2]];

/// cilium/cilium#42313: named ports found no backends. In #40450 `skipRedirectFromBackend` did nothing for an address.
pub(super) fn an_address_leads_to_a_local_pod(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, near, far, nodes, .. } = cluster;
    let (to, node) = (cluster.outside.at(ipv6, PORT), cluster.mesh.node("east-1")?);
    cluster.outside.run(&format!(
        "ip route replace {} via {}",
        if ipv6 { node.range6 } else { node.range4 },
        nodes[0].ip(ipv6)
    ))?;
    let redirect = |ip: IpAddr, port: u16, skips: bool| {
        let ports = |port: u16| {
            json!(
                ["tcp", "udp"]
                    .map(|name| json!({"name": name, "port": port.to_string(), "protocol": name.to_uppercase()}))
            )
        };
        let spec = json!({
            "redirectFrontend": {"addressMatcher": {"ip": ip, "toPorts": ports(port)}}, "skipRedirectFromBackend": skips,
            "redirectBackend": {"localEndpointSelector": {"matchLabels": {"app": "near"}}, "toPorts": ports(PORT)},
        });
        cluster.apply("cilium.io/v2", KIND, &spec)
    };
    let answers = |from: &Peer, server: &str| {
        wait_until(&format!("{server} answers {}", from.netns), SETTLE * 2, || {
            let connection = from.exchange(to)?;
            ensure!(
                connection.server == server && connection.stream.peer_addr()? == to,
                "{} answers",
                connection.server
            );
            Ok(())
        })
    };
    redirect(to.ip(), PORT, false)?;
    [client, near, &nodes[0]].into_iter().try_for_each(|from| answers(from, "near"))?;
    wait_until("a node without such a pod refuses", SETTLE, || far.is_refused(to))?;
    redirect(to.ip(), PORT, true)?;
    answers(near, "outside").and_then(|()| answers(client, "near"))?;
    cluster.shows("service list", "LocalRedirect")?;

    redirect([203, 0, 113, 9].into(), PORT, false)?;
    cluster.shows("statedb show alarms", "203.0.113.9 is outside of --lrp-address-matcher-cidrs")?;
    answers(client, "outside")?;
    let taken = cluster.outside.ip(ipv6);
    redirect(taken, 80, false)?;
    cluster.shows("service list", &SocketAddr::new(taken, 80).to_string())?;
    cluster.service(ipv6, "app=far", &json!({"externalIPs": [taken]}))?;
    cluster.shows("statedb show alarms", "redirect a Service with a serviceMatcher")?;
    ensure!(client.connect(SocketAddr::new(taken, 80))?.server == "far");
    cluster.delete(KIND)
}

/// The policy of the manual. It names no ports of the Service, which broke it in cilium/cilium#16906.
pub(super) fn all(cluster: &mut Cluster) -> Result<()> {
    let manifests = cluster.mesh.manifests("east")?;
    let zone = ["who.ok.test", "www.ok.test", "www.other.test"].map(|name| (name.to_owned(), ANSWERS[0].into()));
    let upstream = Server::start(&cluster.far.netns, &[false, true].map(|ipv6| cluster.far.ip(ipv6)), zone.into())?;
    let ports = json!([{"name": "dns", "port": 53, "protocol": "UDP"}, {"name": "dns-tcp", "port": 53}]);
    let spec = json!({"clusterIPs": SERVICE, "selector": {"app": "far"}, "ports": ports});
    manifests.write("dns.json", &json!({"apiVersion": "v1", "kind": "Service", "metadata": {"namespace": "demo", "name": "kube-dns"}, "spec": spec}).to_string())?;
    let policy = documented(include_str!("../../../docs/local-redirects.md"), "yaml")?;
    manifests.write("redirect.yaml", &policy.replace("kube-system", "demo").replace("k8s-app", "app"))?;

    let cache = cluster.mesh.add_pod("east", 0, PodSpec::new("demo", "cache", "node-local-dns"))?;
    let (cache, cache_ip) = (cache.netns.clone(), cache.ip(false));
    let set_ready = |status: Value| {
        let metadata = json!({"namespace": "demo", "name": "cache", "labels": {"app": "node-local-dns"}});
        manifests.write(
            "pod-demo-cache.yaml",
            &json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "status": status}).to_string(),
        )
    };
    let ready = || json!({"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]});
    set_ready(json!({"phase": "Pending"}))?;
    let is_redirected = |cluster: &Cluster, expected: bool| {
        wait_until("the kernel follows the cache's readiness", SETTLE, || {
            ensure!(cluster.causeway("bpf lb list")?.contains(&format!("{}:53", cache_ip)) == expected);
            Ok(())
        })
    };
    is_redirected(cluster, false)?;
    answered_by(&cluster.client, 0).context("cilium/cilium#43080: before the cache is ready")?;

    let corefile = cluster.mesh.plan.dir.join("Corefile");
    std::fs::write(
        &corefile,
        format!(
            ".:53 {{\n hosts {{\n  192.0.2.2 who.ok.test\n  fallthrough\n }}\n cache 30\n forward . {}\n}}\n",
            SERVICE[0]
        ),
    )?;
    let words = [testbed::kubernetes::program("coredns")?, "-conf".to_owned(), corefile.display().to_string()];
    let start = |cluster: &mut Cluster| {
        let process = cluster.mesh.spawn("CoreDNS", &cache, &corefile.with_extension("log"), &words)?;
        wait_until("CoreDNS listens", SETTLE * 2, || ask(&cache, cache_ip, Transport::Tcp, "who.ok.test"))?;
        set_ready(ready()).and_then(|()| is_redirected(cluster, true)).map(|()| process)
    };
    let mut coredns = start(cluster)?;
    [&cluster.client, &cluster.nodes[0]].into_iter().try_for_each(|from| answered_by(from, 1))?;
    answered_by(&cluster.nodes[1], 0).context("a node without a cache")?;
    upstream.take();
    for _ in 0..3 {
        ensure!(
            ask(&cluster.client.netns, SERVICE[0].parse()?, Transport::Udp, "www.ok.test")?.1
                == [IpAddr::from(ANSWERS[0])]
        );
    }
    let askers: Vec<_> = upstream.take().iter().map(|exchange| exchange.client.ip()).collect();
    ensure!(askers == [cache_ip], "the cache asks the Service once, and is not redirected to itself: {askers:?}");

    let egress = json!([{"toEndpoints": [{}], "toPorts": dns::ports_with_rule("*.ok.test")}]);
    manifests.policy(
        "demo",
        "client",
        &json!({"endpointSelector": {"matchLabels": {"app": "client"}}, "egress": egress}),
    )?;
    wait_until("the rule for DNS holds", SETTLE, || {
        ensure!(ask(&cluster.client.netns, SERVICE[0].parse()?, Transport::Udp, "www.other.test")?.0 == REFUSED);
        Ok(())
    })?;
    answered_by(&cluster.client, 1).context("under a rule for DNS")?;

    // cilium/cilium#43454: queries failed while the cache was replaced.
    let (client, (stop, stopped)) = (cluster.client.netns.clone(), std::sync::mpsc::channel::<()>());
    let queries = std::thread::spawn(move || {
        let mut seen = Vec::new();
        while stopped.recv_timeout(std::time::Duration::from_millis(5))
            == Err(std::sync::mpsc::RecvTimeoutError::Timeout)
        {
            seen.extend(ask(&client, SERVICE[0].parse()?, Transport::Udp, "who.ok.test")?.1);
        }
        anyhow::Ok(seen)
    });
    answered_by(&cluster.client, 1)?;
    set_ready(json!({"phase": "Running"})).and_then(|()| is_redirected(cluster, false))?;
    answered_by(&cluster.client, 0)?;
    coredns.stop()?;
    start(cluster)?;
    answered_by(&cluster.client, 1)?;
    drop(stop);
    let seen = queries.join().expect("the queries end").context("a query while the cache restarts")?;
    ensure!(ANSWERS.iter().all(|ip| seen.contains(&IpAddr::from(*ip))), "{seen:?}");
    Ok(())
}

fn ask(netns: &str, server: IpAddr, transport: Transport, name: &str) -> Result<(u8, Vec<IpAddr>)> {
    dns::read_answer(&dns::ask(netns, SocketAddr::new(server, 53), transport, &dns::query(1, name, false), ANSWER)?)
}

/// In both families and by both transports, the answer is that of the Service's backend (0) or of the cache (1).
fn answered_by(from: &Peer, who: usize) -> Result<()> {
    for (server, transport) in
        SERVICE.into_iter().flat_map(|server| [Transport::Udp, Transport::Tcp].map(|it| (server, it)))
    {
        wait_until(&format!("{} gets answer {who} from {server} by {transport:?}", from.netns), SETTLE, || {
            let answer = ask(&from.netns, server.parse()?, transport, "who.ok.test")?;
            ensure!(answer.1 == [IpAddr::from(ANSWERS[who])], "{answer:?}");
            Ok(())
        })?;
    }
    Ok(())
}
