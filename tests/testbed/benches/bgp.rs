//! BGP with 10,000 Services, beside GoBGP with as many routes, both peering with one BIRD: memory, and the time until a change is in
//! the router's kernel. Needs root and the release binaries; `cargo xtask bench bgp`.
//!
//! Our time begins when the file of an EndpointSlice is written, so it includes reading that, and the load balancer.
//! GoBGP's begins with a call of its API, which is where Cilium's controllers would hand it the result of all that.

use std::net::{Ipv4Addr, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use netlink::Namespace;
use serde_json::{Value, json};
use testbed::demo::percentiles;
use testbed::router::{Daemon, Router};
use testbed::{Binaries, Mesh, Plan, wait_until};

const SERVICES: u32 = 10_000;
const CHANGES: u32 = 100;
const NODE: &str = "east-1";
const WITHIN: Duration = Duration::from_secs(120);
/// The first addresses of our Services, and of GoBGP's routes.
const FIRST: [u32; 2] = [0x6440_0000, 0x6441_0000];

fn main() -> Result<()> {
    let dir = std::env::temp_dir().join(format!("causeway-bench-{}", std::process::id()));
    std::fs::create_dir_all(&dir)?;
    let cgroup = testbed::Cgroup::enter()?;
    let root = format!("--cgroup-root={}", cgroup.path().display());
    let agent_flags = ["--enable-bgp-control-plane", "--kube-proxy-replacement", "--bpf-lb-external-clusterip", &root]
        .map(str::to_owned)
        .into();
    let plan = Plan { agent_flags, ..Plan::of_one_cluster(&format!("{:04x}", rand::random::<u16>()), &dir, 1) };
    let mut mesh = Mesh::start(plan, Binaries::beside_us()?, &dir.join("ledger.json"), |line| eprintln!("{line}"))?;
    let (mut router, other, node) = (Router::new(&mut mesh, 1)?, mesh.sandbox("gobgp")?, mesh.node(NODE)?.clone());
    let mut config =
        "router id 172.30.1.1; protocol device {} protocol kernel { scan time 3600; ipv4 { export all; }; }".to_owned();
    for (link, netns) in [(1, &node.netns), (2, &other)] {
        router.link(netns, link, true)?;
        config += &format!(
            "protocol bgp {{ local as 65000; neighbor 172.30.{link}.2 as 65001; passive; ipv4 {{ import all; export none; }}; }}"
        );
    }
    router.start(&mut mesh, Daemon::Bird, &config)?;

    let manifests = mesh.manifests("east")?;
    let items: Vec<Value> = (0..SERVICES)
        .flat_map(|number| [Some(service(number)), (number > 0).then(|| slice(number, true))])
        .flatten()
        .collect();
    for (part, items) in items.chunks(500).enumerate() {
        manifests.write(
            &format!("services-{part}.json"),
            &json!({"apiVersion": "v1", "kind": "List", "items": items}).to_string(),
        )?;
    }
    manifests.write("changing.json", &slice(0, true).to_string())?;
    wait_until("the node serves all Services", WITHIN, || {
        ensure!(mesh.causeway(&node, &["bpf", "lb", "list"])?.matches("slot 1").count() >= SERVICES as usize);
        Ok(())
    })?;
    // The allocator gives back what the first reading took.
    let agent = mesh.agents[NODE].pid();
    let settled = |pid| {
        std::thread::sleep(Duration::from_secs(15));
        memory(pid)
    };
    let before = settled(agent)?;
    manifests.write("bgp.json", &objects().to_string())?;
    let mut gobgp = GoBgp::start(&mut mesh, &other)?;
    std::thread::sleep(Duration::from_secs(1));
    let empty = memory(gobgp.pid)?;
    (0..SERVICES).try_for_each(|number| gobgp.set(address(1, number), true))?;
    wait_until("the router has all routes", WITHIN, || {
        ensure!(router.run("ip route show proto bird | wc -l")?.trim() == (2 * SERVICES).to_string());
        Ok(())
    })?;
    let (ours, theirs) = (settled(agent)? - before, memory(gobgp.pid)? - empty);
    figure("memory for 10,000 routes", ours, "MB");
    figure("memory for 10,000 routes, GoBGP", theirs, "MB");
    figure("memory for 10,000 routes, to GoBGP", ours / theirs, "ratio");

    let probe = Namespace::open(&router.netns)?.enter(|| UdpSocket::bind("0.0.0.0:0"))??;
    let mut times = [Vec::new(), Vec::new()];
    for is_there in (0..CHANGES).map(|change| change % 2 == 1) {
        for (side, times) in times.iter_mut().enumerate() {
            let (text, ip) = (slice(0, is_there).to_string(), address(side, 0));
            let began = Instant::now();
            if side == 0 {
                manifests.write("changing.json", &text)?
            } else {
                gobgp.set(ip, is_there)?
            }
            while probe.connect((ip, 9)).is_ok() != is_there {
                ensure!(began.elapsed() < WITHIN, "the route to {ip} does not change");
                std::thread::sleep(Duration::from_micros(100));
            }
            times.push(began.elapsed());
            std::thread::sleep(Duration::from_millis(200));
        }
    }
    let [ours, theirs] = times.map(percentiles);
    for (name, ours, theirs) in [("p50", ours.0, theirs.0), ("p99", ours.1, theirs.1)] {
        figure(&format!("changed backend to the router's table, {name}"), ours.as_secs_f64() * 1e3, "ms");
        figure(&format!("call of GoBGP's API to the router's table, {name}"), theirs.as_secs_f64() * 1e3, "ms");
        figure(
            &format!("changed backend to the router's table, {name}, to GoBGP"),
            ours.div_duration_f64(theirs),
            "ratio",
        );
    }
    drop(router);
    mesh.down()?;
    std::fs::remove_dir_all(&dir).ok();
    Ok(())
}

fn figure(name: &str, value: f64, unit: &str) {
    println!(r#"{{"name":"{name}","value":{value:.2},"unit":"{unit}"}}"#);
}

/// What a process has allocated, in megabytes.
fn memory(pid: i32) -> Result<f64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let kilobytes =
        status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.trim().strip_suffix(" kB")?.parse::<f64>().ok());
    Ok(kilobytes.context("no RssAnon")? / 1024.0)
}

fn address(side: usize, number: u32) -> Ipv4Addr {
    (FIRST[side] + number + 1).into()
}

/// Its cluster IP is advertised. So many load balancers would not fit the kernel's map of Services.
fn service(number: u32) -> Value {
    let spec = json!({"internalTrafficPolicy": "Local", "clusterIP": address(0, number), "ports": [{"port": 80}]});
    json!({"apiVersion": "v1", "kind": "Service", "metadata": {"namespace": "demo", "name": format!("s{number}")}, "spec": spec})
}

fn slice(number: u32, is_ready: bool) -> Value {
    let name = format!("s{number}");
    json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4", "ports": [{"port": 80}],
        "metadata": {"namespace": "demo", "name": name, "labels": {"kubernetes.io/service-name": name}},
        "endpoints": [{"addresses": [Ipv4Addr::from(0x0ac8_0001 + number)], "nodeName": NODE, "conditions": {"ready": is_ready}}],
    })
}

fn objects() -> Value {
    let peer = json!({"name": "router", "peerAddress": "172.30.1.1", "peerConfigRef": {"name": "bench"}});
    let specs = [
        ("ClusterConfig", json!({"bgpInstances": [{"name": "main", "localASN": 65001, "peers": [peer]}]})),
        ("PeerConfig", json!({"families": [{"afi": "ipv4", "safi": "unicast", "advertisements": {}}]})),
        (
            "Advertisement",
            json!({"advertisements": [{"advertisementType": "Service", "service": {"addresses": ["ClusterIP"]}, "selector": {}}]}),
        ),
    ];
    let object = |(kind, spec)| json!({"apiVersion": "cilium.io/v2", "kind": format!("CiliumBGP{kind}"), "metadata": {"name": "bench"}, "spec": spec});
    json!({"apiVersion": "v1", "kind": "List", "items": specs.map(object)})
}

/// The daemon, and an open connection to its API.
struct GoBgp {
    pid: i32,
    runtime: tokio::runtime::Runtime,
    client: h2::client::SendRequest<bytes::Bytes>,
}

impl GoBgp {
    fn start(mesh: &mut Mesh, netns: &str) -> Result<Self> {
        let file = mesh.plan.dir.join("gobgp.toml");
        let config = "global.config = {as = 65001, router-id = \"172.30.2.2\", port = -1}\n[[neighbors]]\n\
                      config = {neighbor-address = \"172.30.2.1\", peer-as = 65000}\n";
        std::fs::write(&file, config)?;
        let words = ["gobgpd", "--pprof-disable", "--api-hosts=127.0.0.1:50051", "-f", &file.display().to_string()]
            .map(str::to_owned);
        let pid = mesh.spawn("GoBGP", netns, &file.with_extension("log"), &words)?.pid();
        let stream = wait_until("GoBGP listens", WITHIN, || {
            Ok(Namespace::open(netns)?.enter(|| std::net::TcpStream::connect("127.0.0.1:50051"))??)
        })?;
        stream.set_nonblocking(true).and_then(|()| stream.set_nodelay(true))?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (client, connection) = runtime
            .block_on(async { anyhow::Ok(h2::client::handshake(tokio::net::TcpStream::from_std(stream)?).await?) })?;
        runtime.spawn(connection);
        Ok(Self { pid, runtime, client })
    }

    /// Calls AddPath, with the route's parts in BGP's own encoding.
    fn set(&mut self, ip: Ipv4Addr, is_there: bool) -> Result<()> {
        let field = |tag: &[u8], bytes: &[u8]| [tag, &[bytes.len() as u8], bytes].concat();
        let path = [
            vec![5 << 3, u8::from(!is_there)],
            field(&[9 << 3 | 2], &[1 << 3, 1, 2 << 3, 1]),
            field(&[0xa2, 1], &[&[32][..], &ip.octets()].concat()),
            field(&[0xaa, 1], &[0x40, 1, 1, 0]),
            field(&[0xaa, 1], &[0x40, 3, 4, 172, 30, 2, 2]),
        ];
        let body = field(&[0; 4], &field(&[3 << 3 | 2], &path.concat()));
        let request = http::Request::post("http://localhost/apipb.GobgpApi/AddPath")
            .header("content-type", "application/grpc")
            .body(())?;
        self.runtime.block_on(async {
            let (response, mut stream) = self.client.clone().ready().await?.send_request(request, false)?;
            stream.send_data(body.into(), true)?;
            let (head, mut body) = response.await?.into_parts();
            ensure!(!head.headers.contains_key("grpc-message"), "GoBGP refuses: {:?}", head.headers);
            while let Some(data) = body.data().await {
                body.flow_control().release_capacity(data?.len())?;
            }
            Ok(())
        })
    }
}
