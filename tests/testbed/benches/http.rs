//! An HTTP rule beside the same Envoy as a plain proxy on the node, beside a sidecar at each end, and beside no proxy. One
//! client asks one server in each of these ways, in alternating rounds. Then a pod gets a thousand sets of rules. Needs root,
//! Envoy and the release binaries; `cargo xtask bench http`.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::{Value, json};
use testbed::demo::{SETTLE, percentiles};
use testbed::http::{Client, PORT, Server};
use testbed::{Binaries, Mesh, Plan, PodSpec, Process, wait_until};

const ROUNDS: usize = 7;
/// Requests of a round on one connection; and under load on each of several.
const SEQUENCE: usize = 2000;
const LOAD: usize = 1000;
const CONNECTIONS: usize = 8;
const PODS: u16 = 50;
/// Sets of rules, each for a port of its own; those in one policy; and changes of one of them.
const SETS: u16 = 1000;
const SETS_OF_A_POLICY: u16 = 50;
const FIRST_PORT: u16 = 20_000;
const CHANGES: usize = 100;
const REQUEST: &str = "GET /public/bytes/64";
/// The unit of a process's CPU time in /proc.
const TICK_MICROS: f64 = 10_000.0;

struct Pod {
    netns: String,
    ip: IpAddr,
}

/// A way to the server, and the processes that work for it.
struct Way {
    name: &'static str,
    to: SocketAddr,
    processes: Vec<i32>,
}

fn main() -> Result<()> {
    let dir = std::env::temp_dir().join(format!("causeway-bench-{}", std::process::id()));
    std::fs::create_dir_all(&dir)?;
    let plan = Plan::new(&format!("{:04x}", rand::random::<u16>()), &dir, 1);
    let mut mesh = Mesh::start(plan, Binaries::beside_us()?, &dir.join("ledger.json"), |line| eprintln!("{line}"))?;
    for name in ["client", "open", "ruled"] {
        mesh.add_pod("east", 0, PodSpec::new("demo", name, name))?;
    }
    let find = |name| mesh.pod(name).map(|pod| Pod { netns: pod.netns.clone(), ip: pod.ip(false) });
    let (client, open, ruled) = (find("client")?, find("open")?, find("ruled")?);
    let _servers = [Server::start(&open.netns, "open", PORT)?, Server::start(&ruled.netns, "ruled", PORT)?];
    mesh.manifests("east")?.policy("demo", "ruled", &spec("ruled", [(PORT, "/public/.*".to_owned())]))?;
    let (node, at) = (mesh.node("east-1")?.clone(), |pod: &Pod, port| SocketAddr::new(pod.ip, port));
    until(&client, at(&ruled, PORT), "GET /admin", 403)?;
    let envoy = *testbed::envoy::processes(&node.netns).first().context("the node runs no Envoy")?;
    let agent = mesh.agents.get("east-1").context("the node has an agent")?.pid();

    let local = |port| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    let plain = proxy(&mut mesh, &dir, &node.netns, 8001, at(&open, PORT))?;
    let sidecars = [
        proxy(&mut mesh, &dir, &client.netns, 8002, at(&open, 8003))?,
        proxy(&mut mesh, &dir, &open.netns, 8003, local(PORT))?,
    ];
    let ways = [
        Way { name: "a rule", to: at(&ruled, PORT), processes: vec![envoy, agent] },
        Way { name: "plain Envoy", to: (node.ipv4, 8001).into(), processes: vec![plain.pid()] },
        Way { name: "two sidecars", to: local(8002), processes: sidecars.iter().map(Process::pid).collect() },
        Way { name: "no rule", to: at(&open, PORT), processes: Vec::new() },
    ];
    compare(&client, &ways)?;
    many_pods(&mut mesh, &client, envoy, sidecars[1].pid())?;
    many_rules(&mesh, &client, &ruled, envoy)?;
    mesh.down()?;
    std::fs::remove_dir_all(&dir).ok();
    Ok(())
}

fn compare(client: &Pod, ways: &[Way; 4]) -> Result<()> {
    let (mut times, mut loads, mut ticks) = ([const { Vec::new() }; 4], [const { Vec::new() }; 4], [0; 4]);
    for (at, way) in (0..ROUNDS).flat_map(|_| ways.iter().enumerate()) {
        times[at].extend(ask(until(client, way.to, REQUEST, 200)?, SEQUENCE)?);
        let connections: Vec<_> =
            (0..CONNECTIONS).map(|_| Client::connect(&client.netns, way.to)).collect::<Result<_>>()?;
        let (before, start) = (cpu_ticks(&way.processes)?, Instant::now());
        let threads: Vec<_> = connections.into_iter().map(|it| std::thread::spawn(|| ask(it, LOAD))).collect();
        for thread in threads {
            thread.join().map_err(|_| anyhow!("a client has died"))??;
        }
        loads[at].push(start.elapsed());
        // The access log comes late.
        std::thread::sleep(Duration::from_millis(500));
        ticks[at] += cpu_ticks(&way.processes)? - before;
    }
    let (times, requests) = (times.map(percentiles), (CONNECTIONS * LOAD) as f64);
    for (at, (way, loads)) in ways.iter().zip(loads).enumerate() {
        let name = way.name;
        report(&format!("{name}, p50"), millis(times[at].0), "ms", None);
        report(&format!("{name}, p99"), millis(times[at].1), "ms", None);
        report(&format!("{name}, under load"), (requests / percentiles(loads).0.as_secs_f64()).round(), "1/s", None);
        if !way.processes.is_empty() {
            let cpu = ticks[at] as f64 * TICK_MICROS / (ROUNDS as f64 * requests);
            report(&format!("{name}, CPU for a request"), cpu, "µs", None);
        }
    }
    for (at, aim) in [(1, 1.15), (2, 0.65)] {
        let name = ways[at].name;
        report(&format!("a rule to {name}, p50"), times[0].0.div_duration_f64(times[at].0), "times", Some(aim));
        report(&format!("a rule to {name}, p99"), times[0].1.div_duration_f64(times[at].1), "times", Some(aim));
    }
    Ok(())
}

/// Each pod has a rule of its own.
fn many_pods(mesh: &mut Mesh, client: &Pod, envoy: i32, sidecar: i32) -> Result<()> {
    for name in (0..PODS).map(|number| format!("pod-{number}")) {
        mesh.manifests("east")?.policy("demo", &name, &spec(&name, [(PORT, format!("/{name}"))]))?;
        mesh.add_pod("east", 0, PodSpec::new("demo", &name, &name))?;
        until(client, (mesh.pod(&name)?.ip(false), PORT).into(), "GET /admin", 403)?;
    }
    report(&format!("{PODS} pods, private memory of the node's Envoy"), memory(envoy)?, "MiB", None);
    report(&format!("{PODS} times the private memory of a sidecar"), memory(sidecar)? * f64::from(PODS), "MiB", None);
    Ok(())
}

fn many_rules(mesh: &Mesh, client: &Pod, pod: &Pod, envoy: i32) -> Result<()> {
    let (manifests, at) = (mesh.manifests("east")?, |port| SocketAddr::new(pod.ip, port));
    let (start, ports) = (Instant::now(), FIRST_PORT..FIRST_PORT + SETS);
    for first in ports.clone().step_by(SETS_OF_A_POLICY.into()) {
        let rules = (first..first + SETS_OF_A_POLICY).map(|port| (port, format!("/{port}")));
        manifests.policy("demo", &format!("from-{first}"), &spec("ruled", rules))?;
    }
    for port in ports.rev() {
        until(client, at(port), "GET /admin", 403)?;
    }
    report(&format!("{SETS} sets of rules, until each has answered"), start.elapsed().as_secs_f64(), "s", None);
    report(&format!("{SETS} sets of rules, private memory of Envoy"), memory(envoy)?, "MiB", None);
    let mut connection = Client::connect(&client.netns, at(PORT))?;
    let change = |number| {
        let start = Instant::now();
        manifests.policy("demo", "ruled", &spec("ruled", [(PORT, format!("/change/{number}"))]))?;
        while connection.ask(&format!("GET /change/{number}"))?.status != 200 {
            ensure!(start.elapsed() < SETTLE, "change {number} does not hold");
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok(start.elapsed())
    };
    let (median, high) = percentiles((0..CHANGES).map(change).collect::<Result<_>>()?);
    report("one of them changed in its file, until it holds, p50", millis(median), "ms", None);
    report("one of them changed in its file, until it holds, p99", millis(high), "ms", None);
    Ok(())
}

/// Allows one path at each port.
fn spec(app: &str, rules: impl IntoIterator<Item = (u16, String)>) -> Value {
    let element = |(port, path): (u16, String)| {
        let ports = json!([{"port": port.to_string(), "protocol": "TCP"}]);
        json!({"toPorts": [{"ports": ports, "rules": {"http": [{"method": "GET", "path": path}]}}]})
    };
    let ingress: Vec<_> = rules.into_iter().map(element).collect();
    json!({"endpointSelector": {"matchLabels": {"app": app}}, "ingress": ingress})
}

/// Starts an Envoy that passes every request on, and logs nothing.
fn proxy(mesh: &mut Mesh, dir: &Path, netns: &str, port: u16, to: SocketAddr) -> Result<Process> {
    let address = |ip: &str, port| json!({"socket_address": {"address": ip, "port_value": port}});
    let kind = |name| format!("type.googleapis.com/envoy.extensions.filters.{name}");
    let route = json!({"match": {"prefix": "/"}, "route": {"cluster": "next"}});
    let manager = json!({
        "@type": kind("network.http_connection_manager.v3.HttpConnectionManager"),
        "stat_prefix": "plain",
        "route_config": {"virtual_hosts": [{"name": "all", "domains": ["*"], "routes": [route]}]},
        "http_filters": [{"name": "router", "typed_config": {"@type": kind("http.router.v3.Router")}}],
    });
    let chain = json!({"filters": [{"name": "http", "typed_config": manager}]});
    let endpoints = json!([{"lb_endpoints": [{"endpoint": {"address": address(&to.ip().to_string(), to.port())}}]}]);
    let config = json!({"static_resources": {
        "listeners": [{"address": address("0.0.0.0", port), "filter_chains": [chain]}],
        "clusters": [{"name": "next", "load_assignment": {"cluster_name": "next", "endpoints": endpoints}}],
    }});
    let program = testbed::envoy::program().context("there is no Envoy: run `cargo xtask setup`")?;
    let words = [&program.display().to_string(), "--disable-hot-restart", "--config-yaml", &config.to_string()];
    mesh.spawn("envoy", netns, &dir.join(format!("envoy-{port}.log")), &words.map(str::to_owned))
}

fn until(client: &Pod, to: SocketAddr, request: &str, status: u16) -> Result<Client> {
    wait_until(&format!("{to} answers with {status}"), SETTLE * 4, || {
        // A dropped SYN would be repeated only after a second.
        let connect = || std::net::TcpStream::connect_timeout(&to, Duration::from_millis(100));
        let stream = netlink::Namespace::open(&client.netns)?.enter(connect)??;
        let mut connection = Client::new(stream)?;
        ensure!(connection.ask(request)?.status == status, "it does not");
        Ok(connection)
    })
}

fn ask(mut connection: Client, count: usize) -> Result<Vec<Duration>> {
    let time = |_| {
        let (start, answer) = (Instant::now(), connection.ask(REQUEST)?);
        ensure!(answer.status == 200, "{answer:?}");
        Ok(start.elapsed())
    };
    (0..count).map(time).collect()
}

fn cpu_ticks(processes: &[i32]) -> Result<u64> {
    processes.iter().copied().map(testbed::cpu_ticks).sum()
}

/// Without the program's text, which all Envoys of a machine share.
fn memory(pid: i32) -> Result<f64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let lines = status.lines().filter(|line| line.starts_with("RssAnon:") || line.starts_with("VmSwap:"));
    Ok(lines.filter_map(|line| line.split_whitespace().nth(1)?.parse::<f64>().ok()).sum::<f64>() / 1024.0)
}

fn millis(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

fn report(name: &str, value: f64, unit: &str, aim: Option<f64>) {
    let value = (value * 1e3).round() / 1e3;
    println!("{}", json!({"name": format!("HTTP, {name}"), "value": value, "unit": unit, "aim": aim}));
}
