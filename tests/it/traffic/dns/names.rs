//! What `toFQDNs` allows, while the agent runs, is down and starts again.

use std::net::{IpAddr, SocketAddr, TcpListener, UdpSocket};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::demo::SETTLE;
use testbed::dns::{self, NXDOMAIN, Transport};
use testbed::wait_until;

use super::{
    ANSWER, Cluster, FORBIDDEN, PORT, Peer, SILENCE, TRANSPORTS, resolve, restrict, serve, with_route_to_pods,
};
use crate::traffic::drops::Reason;

/// The flags that these checks need. With the long delay, a busy machine releases no answer early.
pub(in crate::traffic) const FLAGS: [&str; 4] = [
    "--tofqdns-dns-reject-response-code=nameError",
    "--tofqdns-proxy-response-max-delay=4s",
    "--tofqdns-proxy-port=5300",
    "--tofqdns-min-ttl=7",
];

/// Sends datagrams to an echo server. Unlike TCP it repeats nothing, so it notices a single drop.
struct Probe(UdpSocket, SocketAddr);

impl Probe {
    fn new(client: &Peer, to: SocketAddr) -> Result<Self> {
        // Not connected, because the server answers from another of its addresses.
        let socket = client.enter(|| UdpSocket::bind((client.ip(to.is_ipv6()), 0)))?;
        socket.set_read_timeout(Some(ANSWER))?;
        Ok(Self(socket, to))
    }

    fn echo(&self) -> Result<()> {
        self.0.send_to(b"x", self.1).and_then(|_| self.0.recv(&mut [0])).map(drop).context("a datagram was lost")
    }
}

/// An address of the host outside.
fn host(ipv6: bool, number: u8) -> SocketAddr {
    let ip =
        if ipv6 { IpAddr::from([0x2001, 0xdb8, 1, 0, 0, 0, 0, number.into()]) } else { [198, 51, 100, number].into() };
    SocketAddr::new(ip, PORT)
}

/// `hN.ok.test` has the hosts of number N in both families.
pub(in crate::traffic) fn prepare(cluster: &Cluster) -> Result<dns::Server> {
    let Cluster { nodes, outside, far, .. } = cluster;
    let hosts = || {
        (1..=20).flat_map(|number| [false, true].map(|ipv6| (format!("h{number}.ok.test"), host(ipv6, number).ip())))
    };
    outside.run(&hosts().map(|(_, ip)| format!("ip address add {ip} dev lo\n")).collect::<String>())?;
    let (via4, via6) = (outside.ip(false), outside.ip(true));
    nodes[0].run(&format!("ip route add 198.51.100.0/24 via {via4}; ip route add 2001:db8:1::/64 via {via6}"))?;
    serve(far, &hosts().collect::<Vec<_>>())
}

fn allow(cluster: &Cluster, ipv6: bool, patterns: &[&str]) -> Result<()> {
    let names: Vec<Value> = patterns.iter().map(|pattern| json!({"matchPattern": pattern})).collect();
    restrict(cluster, cluster.far.at(ipv6, 53), "*.ok.test", &[json!({"toFQDNs": names})])?;
    cluster.shows("policy selectors", patterns[patterns.len() - 1])
}

pub(in crate::traffic) fn answers_open_their_addresses(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let (client, at) = (&cluster.client, cluster.far.at(ipv6, 53));
    with_route_to_pods(cluster, ipv6, || {
        allow(cluster, ipv6, &["h1*.ok.test"])?;
        client.is_dropped(host(ipv6, 1), Reason::Policy)?;
        for (number, transport) in (10..20).zip(TRANSPORTS.into_iter().cycle()) {
            let probe = Probe::new(client, host(ipv6, number))?;
            let answer = resolve(client, at, transport, &format!("H{number}.ok.test"))?;
            probe.echo().context("the first packet after the answer")?;
            ensure!(answer == (0, vec![host(ipv6, number).ip()]), "{answer:?}");
            client.connect(host(ipv6, number))?;
            ensure!(resolve(client, at, transport, FORBIDDEN)? == (NXDOMAIN, vec![]));
        }
        ensure!(cluster.metrics()?.sample("cilium_proxy_datapath_update_timeout_total")? == 0.0);

        resolve(client, at, Transport::Udp, "h2.ok.test")?;
        client.is_dropped(host(ipv6, 2), Reason::Policy)?;
        allow(cluster, ipv6, &["h1*.ok.test", "h2.ok.test"])?;
        client.connect(host(ipv6, 2)).context("a new pattern applies to a cached name")?;
        let listed: Value =
            serde_json::from_str(&cluster.causeway("fqdn cache list -p h2.ok.test -s lookup -o json")?)?;
        let expected = (&json!("h2.ok.test."), &json!([host(ipv6, 2).ip()]), &json!(7));
        ensure!(
            (&listed[0]["fqdn"], &listed[0]["ips"], &listed[0]["ttl"]) == expected && listed[1].is_null(),
            "{listed}"
        );
        ensure!(cluster.causeway("fqdn cache clean").is_err(), "it needs --force");
        cluster.causeway("fqdn cache clean -f -p h2.ok.test")?;
        wait_until("a cleaned name is closed", SETTLE, || client.is_dropped(host(ipv6, 2), Reason::Policy))?;
        client.connect(host(ipv6, 10)).map(drop)
    })
}

/// glibc's resolver asks dnsmasq for an alias, and connects to what it hears.
pub(in crate::traffic) fn with_glibc_and_dnsmasq(cluster: &mut Cluster) -> Result<()> {
    let (netns, to) = (cluster.near.netns.clone(), host(false, 3));
    let line = format!(
        "dnsmasq --keep-in-foreground --conf-file=/dev/null --pid-file= --no-resolv --no-hosts --local=/test/ \
         --host-record=edge.cdn.test,{} --cname=shop.ok.test,edge.cdn.test",
        to.ip()
    );
    let (words, folder) =
        (line.split_whitespace().map(str::to_owned).collect::<Vec<_>>(), cluster.mesh.plan.dir.clone());
    let mut dnsmasq = cluster.mesh.spawn("dnsmasq", &netns, &folder.join("dnsmasq.log"), &words)?;
    let file = folder.join("resolv.conf");
    // The first name of the search list is forbidden.
    std::fs::write(
        &file,
        format!("nameserver {}\nsearch other.test ok.test\noptions timeout:1", cluster.near.ip(false)),
    )?;
    allow(cluster, false, &["shop.ok.test"])?;
    let script = format!("mount --bind {} /etc/resolv.conf; head -n1 </dev/tcp/shop/{PORT}", file.display());
    with_route_to_pods(cluster, false, || {
        cluster.client.is_dropped(to, Reason::Policy)?;
        let said = wait_until("dnsmasq answers", SETTLE, || {
            testbed::run(&cluster.client.netns, &["timeout", "5", "unshare", "--mount", "bash", "-ec", &script])
        })?;
        ensure!(said.starts_with("outside "), "{said}");
        Ok(())
    })?;
    dnsmasq.stop()
}

pub(in crate::traffic) fn outlive_the_agent(cluster: &mut Cluster, server: &dns::Server) -> Result<()> {
    let at = [false, true].map(|ipv6| cluster.far.at(ipv6, 53));
    let mut open = Vec::new();
    allow(cluster, false, &["h4.ok.test", "h5.ok.test"])?;
    for ipv6 in [false, true] {
        cluster.outside.run(&format!("ip route add {} via {}", cluster.client.ip(ipv6), cluster.nodes[0].ip(ipv6)))?;
        resolve(&cluster.client, at[usize::from(ipv6)], Transport::Udp, "h4.ok.test")?;
        open.push(cluster.client.connect(host(ipv6, 4))?);
    }
    let file = cluster.mesh.node("east-1")?.lib_dir.join("dns-cache.snap");
    wait_until("the cache is saved", SETTLE, || {
        ensure!(
            String::from_utf8_lossy(&std::fs::read(&file)?).contains(&format!("h4.ok.test. {}", host(true, 4).ip()))
        );
        Ok(())
    })?;
    cluster.mesh.agents.get_mut("east-1").context("the node has an agent")?.kill()?;

    // Neither the server nor a process that takes the proxy's port gets a query.
    server.take();
    let squatter = cluster.nodes[0].enter(|| Ok((UdpSocket::bind("[::]:5300")?, TcpListener::bind("[::]:5300")?)))?;
    for (at, transport) in at.iter().flat_map(|at| TRANSPORTS.map(|transport| (*at, transport))) {
        let answer = dns::ask(&cluster.client.netns, at, transport, &dns::query(1, "h5.ok.test", false), SILENCE);
        ensure!(answer.is_err(), "{at} answers over {transport:?} without the agent");
        cluster.client.connect(host(at.is_ipv6(), 4)).context("a learnt address, while the agent is down")?;
    }
    squatter.0.set_nonblocking(true).and(squatter.1.set_nonblocking(true))?;
    ensure!(server.take().is_empty() && squatter.0.recv(&mut [0]).is_err() && squatter.1.accept().is_err());
    drop(squatter);

    // Queries are lost until the agent listens. From then on none is rejected, and no packet to a learnt address is dropped.
    let (socket, query) = (cluster.client.udp(at[0])?, dns::query(1, "h5.ok.test", false));
    socket.set_read_timeout(Some(Duration::from_millis(5)))?;
    let (probe, node) = (Probe::new(&cluster.client, host(false, 4))?, cluster.mesh.node("east-1")?.clone());
    let is_over = AtomicBool::new(false);
    let first = std::thread::scope(|scope| {
        let probing = scope.spawn(|| (0..).take_while(|_| !is_over.load(Relaxed)).try_for_each(|_| probe.echo()));
        let mut restart = || {
            cluster.mesh.restart(|parts| parts.agents.get_mut("east-1"))?;
            let first = wait_until("the proxy answers again", SETTLE * 6, || {
                let mut answer = [0; 512];
                socket.send(&query).and_then(|_| socket.recv(&mut answer))?;
                dns::read_answer(&answer)
            })?;
            cluster.mesh.wait_ready(&node)?;
            cluster.shows("fqdn cache list", "h4.ok.test.").map(|()| first)
        };
        let first = restart();
        is_over.store(true, Relaxed);
        probing.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)).and(first)
    })?;
    ensure!(first == (0, vec![host(false, 5).ip()]), "the first answer is {first:?}");
    cluster.client.connect(host(false, 5))?;
    open.iter().try_for_each(|connection| connection.echo())?;
    [false, true].into_iter().try_for_each(|ipv6| cluster.client.connect(host(ipv6, 4)).map(drop))
}

pub(in crate::traffic) fn a_taken_port_is_an_alarm_until_it_is_free(cluster: &mut Cluster) -> Result<()> {
    cluster.mesh.agents.get_mut("east-1").context("the node has an agent")?.stop()?;
    let squatter = cluster.nodes[0].enter(|| UdpSocket::bind("127.0.0.1:5300"))?;
    cluster.mesh.restart(|parts| parts.agents.get_mut("east-1"))?;
    cluster.shows("statedb show alarms", "127.0.0.1:5300")?;
    drop(squatter);
    allow(cluster, false, &["h4.ok.test"])?;
    ensure!(!cluster.causeway("statedb show alarms")?.contains("dns/proxy"));
    Ok(())
}

/// It takes two minutes, because expired addresses linger for one.
pub(in crate::traffic) fn expire_unless_in_use(cluster: &Cluster) -> Result<()> {
    let client = &cluster.client;
    allow(cluster, false, &["h6.ok.test", "h7.ok.test"])?;
    for name in ["h6.ok.test", "h7.ok.test"] {
        resolve(client, cluster.far.at(false, 53), Transport::Udp, name)?;
    }
    let connection = client.connect(host(false, 6))?;
    wait_until("the unused name expires", ANSWER * 30, || {
        ensure!(!cluster.causeway("fqdn cache list")?.contains("h7.ok.test"));
        Ok(())
    })?;
    wait_until("its address is closed", SETTLE, || client.is_dropped(host(false, 7), Reason::Policy))?;
    cluster.shows("fqdn cache list -s connection", "h6.ok.test")?;
    connection.echo()
}
