//! From the kernel's bytes to flows with names, on one core: the recorder beside Cilium's parser, on the same pods and packets.
//!
//! Cilium makes a whole flow of each event, and we only for a reader. So the aim is for events that are also read. Cilium's
//! parser finds its names in plain maps without locks, which is less work than in its agent.

mod cluster;
mod events;

use std::cell::RefCell;
use std::hint::black_box;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::SystemTime;

use anyhow::{Context, Result, ensure};
use hubble_flows::pb::Flow;
use hubble_recorder::BareRecorder;
use prost::Message;
use serde::Deserialize;
use serde_json::{Value, json};

use self::events::Sample;
use crate::own_cpu_time;
use crate::rounds::{Rounds, quantiles};

const EVENTS: usize = 16_384;
/// The agent reads at most so many in one go. Under less load its batches are smaller, and cost more for each event.
const BATCH: usize = 256;

/// What the Go program prints.
#[derive(Deserialize)]
struct Theirs {
    /// CPU seconds for flows, and for flows that are encoded too.
    seconds: [f64; 2],
    flows: Vec<String>,
}

pub(crate) fn compare(is_short: bool) -> Result<()> {
    let (count, passes) = if is_short { (1, 1) } else { (7, 8) };
    let (samples, file): (Vec<_>, _) = ((0..EVENTS).map(Sample::new).collect(), tempfile::NamedTempFile::new()?);
    let (pods, events): (Value, Value) =
        (cluster::pods().map(|pod| pod.json()).collect(), samples.iter().map(Sample::json).collect());
    std::fs::write(file.path(), json!({"pods": pods, "events": events, "passes": passes}).to_string())?;
    let (events, recorder): (Vec<_>, _) =
        (samples.iter().map(Sample::event).collect(), RefCell::new(cluster::recorder()?));
    let mut flows = Vec::new();
    pass(&mut recorder.borrow_mut(), &events, Some(&mut |flow| flows.push(describe(&flow))));
    let ours = |mut reader: Option<&mut dyn FnMut(Flow)>| {
        let began = own_cpu_time()?;
        (0..passes).for_each(|_| pass(&mut recorder.borrow_mut(), &events, reader.as_deref_mut()));
        anyhow::Ok(own_cpu_time()? - began)
    };
    let measure = |is_ours: &bool| {
        let seconds = if *is_ours {
            let encode = &mut |flow: Flow| drop(black_box(flow.encode_to_vec()));
            [ours(None)?, ours(Some(&mut |flow| drop(black_box(flow))))?, ours(Some(encode))?]
        } else {
            let Theirs { seconds: [made, encoded], flows: theirs } = cilium(file.path())?;
            let difference = flows.iter().zip(&theirs).find(|(ours, theirs)| ours != theirs);
            ensure!(theirs.len() == EVENTS && difference.is_none(), "our flows are not Cilium's: {difference:?}");
            [made, made, encoded]
        };
        Ok(seconds.map(|seconds| (passes * EVENTS) as f64 / seconds))
    };
    let rounds = Rounds::take(count, &[true, false], measure)?;
    for (at, name) in
        ["events recorded", "flows decoded and named", "flows decoded, named and encoded"].iter().enumerate()
    {
        rounds.print(name, "/s of CPU", None, |round| round[0][at].round());
        rounds.print(&format!("{name}, Cilium"), "/s of CPU", None, |round| round[1][at].round());
        let [low, value, high] =
            quantiles(rounds.0.iter().map(|it| it[0][at] / it[1][at]).collect(), [0.25, 0.5, 0.75]);
        let (name, value) = (format!("{name}, against Cilium ({low:.2} to {high:.2})"), (value * 1e3).round() / 1e3);
        println!("{}", json!({"name": name, "value": value, "unit": "x", "at_least": (at == 1).then_some(3.0)}));
    }
    Ok(())
}

/// The trace of a packet between two pods.
pub(crate) fn typical_flow() -> Result<Flow> {
    let mut last = None;
    pass(&mut cluster::recorder()?, &[Sample::new(2).event()], Some(&mut |flow| last = Some(flow)));
    last.context("an event has not become a flow")
}

fn pass(recorder: &mut BareRecorder, events: &[ebpf_abi::Event], mut reader: Option<&mut (dyn FnMut(Flow) + '_)>) {
    for batch in events.chunks(BATCH) {
        let decode = |event| datapath::events::decode(event, SystemTime::UNIX_EPOCH);
        recorder.record(&batch.iter().filter_map(decode).collect::<Vec<_>>());
        if let Some(reader) = &mut reader {
            recorder.read(batch.len(), reader);
        }
    }
}

fn cilium(input: &Path) -> Result<Theirs> {
    let mut command = Command::new(crate::peer("CAUSEWAY_BENCH_HUBBLE_PARSER")?);
    let output = command.arg(input).env("GOMAXPROCS", "1").stderr(Stdio::inherit()).output()?;
    ensure!(output.status.success(), "Cilium's parser has failed");
    Ok(serde_json::from_slice(&output.stdout)?)
}

/// What both must agree on, so that neither is fast by leaving something out.
fn describe(flow: &Flow) -> String {
    let ends = [&flow.source, &flow.destination].into_iter().flatten().map(|end| {
        let workloads: String = end.workloads.iter().map(|workload| &*workload.name).collect();
        format!("{} {} {}/{} {workloads} {}", end.id, end.identity, end.namespace, end.pod_name, end.labels.join(","))
    });
    let policies: String = flow.ingress_allowed_by.iter().map(|policy| &*policy.name).collect();
    format!("{} {} {} {policies}", flow.verdict().as_str_name(), ends.collect::<Vec<_>>().join(" "), flow.summary)
}
