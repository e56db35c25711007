//! The rules and services that the probes need, and the positive controls before and after them: without the rules, every
//! forbidden path delivers. Otherwise a path that is broken for another reason would count as blocked by policy.

use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use serde_json::{Value, json};
use testbed::demo::Demo;
use testbed::demo::service::{EAST, WEST};
use testbed::flow::Flow;

use crate::paths::{self, Path, SERVICE};
use crate::probes::RATE;

/// The name of the rules, in both clusters.
const POLICY: &str = "chaos";
/// The name of the service.
const PROBED: &str = "probed";
/// How long a control sends.
const BURST: Duration = Duration::from_millis(100);
const GLOBAL: (&str, &str) = ("service.cilium.io/global", "true");

/// Adds the services that the probes and the comparison with the stores need, runs the positive controls, then adds the rules.
/// May be repeated.
pub(crate) fn set_up(demo: &mut Demo) -> Result<String> {
    for cluster in ["east", "west"] {
        demo.mesh.manifests(cluster)?.remove_policy("demo", POLICY)?;
    }
    let ports: Vec<Value> = paths::all()
        .iter()
        .map(|path| (path.port, "UDP"))
        .chain(paths::streams().iter().map(|path| (path.port, "TCP")))
        .map(|(port, protocol)| json!({"name": format!("p{port}"), "port": port, "targetPort": port, "protocol": protocol}))
        .collect();
    let ips = SERVICE.map(str::to_owned);
    demo.mesh.manifests("east")?.service_with_ports("demo", PROBED, "echo", &ips, &[], &ports)?;
    demo.mesh.note_service("east", PROBED, &ips);
    demo.mesh.add_service("east", "web", "web", &EAST.map(str::to_owned), &[GLOBAL])?;
    demo.mesh.add_service("west", "web", "web", &WEST.map(str::to_owned), &[GLOBAL])?;
    demo.mesh.save()?;
    let delivered = deliver_without_rules(demo).context("control, before the rules")?;
    for cluster in ["east", "west"] {
        demo.mesh.manifests(cluster)?.policy("demo", POLICY, &rules())?;
    }
    testbed::wait_until("the rules are in force", testbed::demo::SETTLE, || {
        let bursts = bursts(demo)?;
        let leaks: Vec<_> = bursts.iter().filter(|(_, delivered)| *delivered > 0).collect();
        anyhow::ensure!(leaks.is_empty(), "delivered: {leaks:?}");
        Ok(())
    })?;
    Ok(format!("{delivered} forbidden paths deliver without the rules and not under them"))
}

/// Removes the rules and repeats the controls.
pub(crate) fn remove(demo: &mut Demo) -> Result<String> {
    for cluster in ["east", "west"] {
        demo.mesh.manifests(cluster)?.remove_policy("demo", POLICY)?;
    }
    let delivered = deliver_without_rules(demo).context("control, after the rules")?;
    Ok(format!("{delivered} forbidden paths deliver again without the rules"))
}

fn rules() -> Value {
    let peers = json!({"matchExpressions": [
        {"key": "app", "operator": "In", "values": ["client", "echo"]},
        {"key": "io.cilium.k8s.policy.cluster", "operator": "Exists"},
    ]});
    json!({
        "endpointSelector": {"matchExpressions": [
            {"key": "app", "operator": "In", "values": ["client", "echo", "web"]},
        ]},
        "ingress": [{"fromEndpoints": [peers]}],
    })
}

fn forbidden() -> impl Iterator<Item = Path> {
    paths::all().into_iter().filter(|path| !path.allowed)
}

fn deliver_without_rules(demo: &Demo) -> Result<usize> {
    testbed::wait_until("every forbidden path delivers without the rules", testbed::demo::SETTLE, || {
        let bursts = bursts(demo)?;
        let dead: Vec<_> = bursts.iter().filter(|(_, delivered)| *delivered == 0).collect();
        anyhow::ensure!(dead.is_empty(), "nothing arrives: {dead:?}");
        Ok(bursts.len())
    })
}

/// How many datagrams of a short burst arrive on each forbidden path, all at once.
fn bursts(demo: &Demo) -> Result<Vec<(String, usize)>> {
    let burst = |path: Path| -> Result<(String, usize)> {
        let (from, to) = (demo.pod(path.from)?, demo.pod(path.to)?);
        let flow = Flow::through(&path.name(), from, to, path.target(demo)?, RATE)?;
        std::thread::sleep(BURST);
        Ok((path.name(), flow.stop()?.received.len()))
    };
    std::thread::scope(|scope| {
        let running: Vec<_> = forbidden().map(|path| scope.spawn(move || burst(path))).collect();
        running.into_iter().map(|thread| thread.join().map_err(|_| anyhow!("a burst died"))?).collect()
    })
}
