//! What recording costs. Each side is a node with a real agent and two pods, one of which a policy lets reach the other.
//!
//! Nobody reads flows meanwhile. CPU time is that of both pods, which includes the programs in the kernel, and of the agent.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use hubble_flows::pb::get_flows_response::Content;
use hubble_flows::pb::{self, observer_client::ObserverClient};
use hubble_flows::transport::{self, Target};
use serde_json::json;
use testbed::{Binaries, Mesh, Plan, PodSpec, wait_until};

use crate::load::Path;
use crate::rounds::{Aim, Rounds};
use crate::{cpu_time, own_cpu_time};

const ON: &str = "--enable-hubble";
const METRICS: &str = "--hubble-metrics=dns drop:sourceContext=workload;destinationContext=workload tcp \
                       flow:sourceContext=workload;destinationContext=workload port-distribution icmp policy";
/// By default an established connection is reported only every few seconds, so the last side shows what an event costs.
const SIDES: [(&str, &[&str]); 4] = [
    ("off", &[]),
    ("on", &[ON]),
    ("on with metrics", &[ON, METRICS, "--hubble-metrics-server=127.0.0.1:9965"]),
    ("on for every packet", &[ON, "--monitor-aggregation=none"]),
];
/// Of one call of [`Path::exchanges`], and of [`Path::connections`].
const PACKETS: f64 = 2.0 * crate::load::EXCHANGES as f64;
const CONNECTIONS: f64 = crate::load::CONNECTIONS as f64;
/// Calls of the latter in a round, so that the agent's pause of up to 48 ms is a small part of it.
const CALLS: usize = 16;
/// The agent has read its last events after this time.
const SETTLE: Duration = Duration::from_millis(60);

struct Side {
    path: Path,
    agent: i32,
}

pub(crate) fn compare(is_short: bool) -> Result<()> {
    let (folder, count) = (tempfile::tempdir()?, |full| if is_short { 1 } else { full });
    let plan = Plan::of_one_cluster(&format!("{:04x}", rand::random::<u16>()), folder.path(), SIDES.len() as u8);
    let mut mesh =
        Mesh::start(plan, Binaries::beside_us()?, &folder.path().join("ledger.json"), |line| eprintln!("{line}"))?;
    let from_client = json!([{"fromEndpoints": [{"matchLabels": {"app": "client"}}]}]);
    let spec = json!({"endpointSelector": {"matchLabels": {"app": "server"}}, "ingress": from_client});
    mesh.manifests("east")?.policy("demo", "server", &spec)?;
    let sides = (0..SIDES.len()).map(|number| side(&mut mesh, number)).collect::<Result<Vec<_>>>()?;

    let stream = |side: &Side| {
        let ([rate, own], _, [_, agent]) = side.timed(Path::stream)?;
        Ok([rate, own + agent * 1e9 / crate::load::STREAM_BYTES as f64])
    };
    let rounds = Rounds::take(count(15), &sides, stream)?;
    report(&rounds, [("stream", "Gbit/s"), ("CPU for a GB", "s")]);
    report_loss(&rounds, "a stream", 3.0);
    let packets = |side: &Side| {
        let ([micros, _], _, [own, agent]) = side.timed(|path| path.exchanges(path.direct[0]))?;
        Ok([micros * 500.0, (own + agent) * 1e9 / PACKETS])
    };
    let rounds = Rounds::take(count(21), &sides, packets)?;
    report(&rounds, [("time for a packet, p50", "ns"), ("CPU for a packet", "ns")]);
    for (side, (name, _)) in SIDES.iter().enumerate().skip(1) {
        rounds.print(&format!("Hubble {name} adds"), "ns/packet", None, |round| round[side][0] - round[0][0]);
    }
    let connections = |side: &Side| {
        let all = |path: &Path| (0..CALLS).try_for_each(|_| path.connections(&path.direct).map(drop));
        let (((), seconds, [own, agent]), count) = (side.timed(all)?, CALLS as f64 * CONNECTIONS);
        Ok([count / seconds, (own + agent) * 1e6 / count, agent * 1e6 / count])
    };
    let rounds = Rounds::take(count(15), &sides, connections)?;
    report(&rounds, [("connections", "/s"), ("CPU for a connection", "us")]);
    report_loss(&rounds, "connections", 10.0);
    for (side, (name, _)) in SIDES.iter().enumerate() {
        rounds.print(&format!("the agent's CPU for a connection, Hubble {name}"), "us", None, |round| round[side][2]);
    }
    (1..SIDES.len()).try_for_each(|side| crate::runtime()?.block_on(report_events(&mesh, side)))?;
    mesh.down().map(drop)
}

fn side(mesh: &mut Mesh, number: usize) -> Result<Side> {
    let node = mesh.cluster("east")?.nodes[number].clone();
    let agent = mesh.agents.get_mut(&node.name).context("each node has an agent")?;
    let mut words = agent.command_line().to_vec();
    agent.stop()?;
    words.extend(SIDES[number].1.iter().map(|flag| (*flag).to_owned()));
    mesh.restart_agent_as(&node.name, words)?;
    mesh.wait_ready(&node)?;
    let mut add = |app| {
        let pod = mesh.add_pod("east", number, PodSpec::new("demo", &format!("{app}{number}"), app))?;
        anyhow::Ok((pod.netns.clone(), pod.ip(false)))
    };
    let ((client, _), (server, address)) = (add("client")?, add("server")?);
    let path = Path::open(&client, &server, address, 9000)?;
    wait_until("the client reaches the server", testbed::demo::SETTLE, || {
        path.is_open(path.direct[0])?.then_some(()).context("it does not")
    })?;
    Ok(Side { path, agent: mesh.agents[&node.name].pid() })
}

impl Side {
    /// The result, the seconds that it took, and the CPU seconds of this process and of the agent.
    fn timed<T>(&self, work: impl FnOnce(&Path) -> Result<T>) -> Result<(T, f64, [f64; 2])> {
        let (own, agent, began) = (own_cpu_time()?, cpu_time(self.agent)?, Instant::now());
        let (result, seconds) = (work(&self.path)?, began.elapsed().as_secs_f64());
        std::thread::sleep(SETTLE);
        Ok((result, seconds, [own_cpu_time()? - own, cpu_time(self.agent)? - agent]))
    }
}

fn report<const N: usize>(rounds: &Rounds<N>, figures: [(&str, &str); 2]) {
    for (at, (figure, unit)) in figures.into_iter().enumerate() {
        for (side, (name, _)) in SIDES.iter().enumerate() {
            rounds.print(&format!("{figure}, Hubble {name}"), unit, None, |round| round[side][at]);
            if side > 0 {
                rounds
                    .print(&format!("{figure}, {name} against off"), "x", None, |round| round[side][at] / round[0][at]);
            }
        }
    }
}

/// The first figure of the rounds is a rate.
fn report_loss<const N: usize>(rounds: &Rounds<N>, of: &str, aim: f64) {
    for side in [1, 2] {
        let name = format!("Hubble {} takes of {of}", SIDES[side].0);
        rounds.print(&name, "%", Some(Aim::AtMost(aim)), |round| 100.0 * (1.0 - round[side][0] / round[0][0]));
    }
}

/// An agent that loses events looks cheaper than it is.
async fn report_events(mesh: &Mesh, side: usize) -> Result<()> {
    let socket = mesh.cluster("east")?.nodes[side].socket.with_file_name(hubble_flows::SOCKET_NAME);
    let mut client = ObserverClient::new(transport::channel(Target::Unix(socket), Duration::from_secs(5), false));
    let (seen, name) = (client.server_status(pb::Empty {}).await?.into_inner().seen_flows, SIDES[side].0);
    ensure!(seen as f64 > CONNECTIONS, "the agent with Hubble {name} has recorded only {seen} flows");
    let request = pb::GetFlowsRequest { number: 1, since: Some(hubble_flows::time::stamp(1)), ..Default::default() };
    let (mut responses, mut lost) = (client.get_flows(request).await?.into_inner(), 0);
    while let Some(response) = responses.message().await? {
        lost += if let Some(Content::LostEvents(loss)) = response.content { loss.num_events_lost } else { 0 };
    }
    let value = (1e5 * lost as f64 / (seen + lost) as f64).round() / 1e3;
    println!(
        "{}",
        json!({"name": format!("lost of {} events, Hubble {name}", seen + lost), "value": value, "unit": "%"})
    );
    Ok(())
}
