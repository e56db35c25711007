//! The DNS proxy beside no proxy. Two pods ask one dnsmasq on their node, in alternating rounds: one has a plain rule for
//! port 53, the other a DNS rule and a `toFQDNs` that matches the names. Needs root, dnsmasq and the release binaries;
//! `cargo xtask bench dns`.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::json;
use testbed::demo::{SETTLE, percentiles};
use testbed::dns::{self, Transport};
use testbed::{Binaries, Mesh, Plan, PodSpec, wait_until};

const ROUNDS: usize = 5;
/// Queries of a round that are sent one after the other, each from a new socket as glibc does.
const SEQUENCE: usize = 2000;
/// Queries of a round under load, and how many of them are open at once.
const LOAD: usize = 60_000;
const WINDOW: usize = 48;
/// Names that the queries cycle through, and names that are asked once to time a new address.
const NAMES: usize = 100;
const NEW_NAMES: usize = 500;
const ANSWER: Duration = Duration::from_secs(5);
/// The unit of a process's CPU time in /proc.
const TICK_MICROS: f64 = 10_000.0;

fn main() -> Result<()> {
    let dir = std::env::temp_dir().join(format!("causeway-bench-{}", std::process::id()));
    std::fs::create_dir_all(&dir)?;
    let plan = Plan::new(&format!("{:04x}", rand::random::<u16>()), &dir, 1);
    let mut mesh = Mesh::start(plan, Binaries::beside_us()?, &dir.join("ledger.json"), |line| eprintln!("{line}"))?;
    for name in ["server", "direct", "proxied"] {
        mesh.add_pod("east", 0, PodSpec::new("demo", name, name))?;
    }
    let (netns, server) = mesh.pod("server").map(|pod| (pod.netns.clone(), SocketAddr::new(pod.ip(false), 53)))?;
    let line = "dnsmasq --keep-in-foreground --conf-file=/dev/null --pid-file= --no-resolv --no-hosts --local-ttl=300 \
                --synth-domain=bench.test,198.18.0.0/15";
    let words: Vec<_> = line.split_whitespace().map(str::to_owned).collect();
    let _dnsmasq = mesh.spawn("dnsmasq", &netns, &dir.join("dnsmasq.log"), &words)?;
    apply_policies(&mesh, server)?;
    measure(&mesh, server)?;
    mesh.down()?;
    std::fs::remove_dir_all(&dir).ok();
    Ok(())
}

fn apply_policies(mesh: &Mesh, server: SocketAddr) -> Result<()> {
    for (app, ports) in
        [("direct", json!([{"ports": [{"port": "53"}]}])), ("proxied", dns::ports_with_rule("*.bench.test"))]
    {
        let egress = json!([
            {"toEndpoints": [{"matchLabels": {"app": "server"}}], "toPorts": ports},
            {"toFQDNs": [{"matchPattern": "*.bench.test"}]},
        ]);
        let spec = json!({"endpointSelector": {"matchLabels": {"app": app}}, "egress": egress});
        mesh.manifests("east")?.policy("demo", app, &spec)?;
    }
    wait_until("the proxy has learnt a name", SETTLE, || {
        dns::ask(&mesh.pod("proxied")?.netns, server, Transport::Udp, &query(0, 0), ANSWER / 10)?;
        ensure!(mesh.causeway(mesh.node("east-1")?, &["fqdn", "cache", "list"])?.contains("bench.test"), "it has none");
        Ok(())
    })
}

fn measure(mesh: &Mesh, server: SocketAddr) -> Result<()> {
    let pods = [mesh.pod("direct")?, mesh.pod("proxied")?];
    let agent = mesh.agents.get("east-1").context("the node has an agent")?;
    let (new, held_high) = percentiles(pods[1].enter(|| in_sequence(server, 1..=NEW_NAMES))??);
    let (mut times, mut rates, mut ticks) = ([Vec::new(), Vec::new()], [Vec::new(), Vec::new()], 0);
    for (at, pod) in (0..ROUNDS).flat_map(|_| pods.iter().enumerate()) {
        times[at].extend(pod.enter(|| in_sequence(server, (0..SEQUENCE).map(|number| number % NAMES)))??);
        let before = agent.cpu_ticks()?;
        rates[at].push(pod.enter(|| under_load(server))??);
        ticks += if at == 1 { agent.cpu_ticks()? - before } else { 0 };
    }
    let millis = |time: Duration| time.as_secs_f64() * 1e3;
    let [direct, proxied] = times.map(percentiles).map(|(median, high)| (millis(median), millis(high)));
    let rates = rates.map(|rounds| LOAD as f64 / percentiles(rounds).0.as_secs_f64());
    let cpu = ticks as f64 * TICK_MICROS / (ROUNDS * LOAD) as f64;
    for (name, value, unit, aim) in [
        ("known address, direct, p50", direct.0, "ms", None),
        ("known address, through the proxy, p50", proxied.0, "ms", None),
        ("known address, added by the proxy, p50", proxied.0 - direct.0, "ms", Some(0.3)),
        ("known address, proxy to direct, p50", proxied.0 / direct.0, "times", None),
        ("known address, direct, p99", direct.1, "ms", None),
        ("known address, through the proxy, p99", proxied.1, "ms", None),
        ("new address, held until the kernel has it, p50", millis(new), "ms", None),
        ("new address, held until the kernel has it, p99", millis(held_high), "ms", None),
        ("under load, direct", rates[0].round(), "queries/s", None),
        ("under load, through the proxy", rates[1].round(), "queries/s", None),
        ("under load, proxy to direct", rates[1] / rates[0], "times", None),
        ("under load, CPU of the agent for a query", cpu, "µs", Some(50.0)),
        ("under load, queries for a second of that CPU", (1e6 / cpu).round(), "queries/s", None),
    ] {
        let value = (value * 1e3).round() / 1e3;
        println!("{}", json!({"name": format!("DNS, {name}"), "value": value, "unit": unit, "aim": aim}));
    }
    Ok(())
}

/// dnsmasq answers with the address that the name spells.
fn query(id: u16, name: usize) -> Vec<u8> {
    dns::query(id, &format!("198-18-{}-{}.bench.test", name / 256, name % 256), false)
}

fn check(answer: &[u8]) -> Result<()> {
    ensure!(dns::read_answer(answer)?.1.len() == 1, "an answer has no address: {answer:02x?}");
    Ok(())
}

fn in_sequence(server: SocketAddr, names: impl Iterator<Item = usize>) -> Result<Vec<Duration>> {
    let time = |name| {
        let (socket, query, mut buffer) = (dns::udp_socket(server, ANSWER)?, query(rand::random(), name), [0; 512]);
        let start = Instant::now();
        socket.send(&query)?;
        let len = socket.recv(&mut buffer)?;
        let time = start.elapsed();
        check(&buffer[..len]).map(|()| time)
    };
    names.map(time).collect()
}

/// A lost query is an error, so the time is that of answered queries alone.
fn under_load(server: SocketAddr) -> Result<Duration> {
    let (socket, mut buffer) = (dns::udp_socket(server, ANSWER)?, [0; 512]);
    let queries: Vec<_> = (0..LOAD).map(|number| query(number as u16, number % NAMES)).collect();
    let start = Instant::now();
    for number in 0..LOAD + WINDOW {
        if number >= WINDOW {
            let len = socket.recv(&mut buffer).context("a query was lost")?;
            check(&buffer[..len])?;
        }
        queries.get(number).map(|query| socket.send(query)).transpose()?;
    }
    Ok(start.elapsed())
}
