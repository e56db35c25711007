//! Answers requests to examine this node.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use api::{Examination, Finding, Layer, Severity};
use kvstore::{Backend, Event, Following, LeaseId};
use model::{ClusterName, NodeName};
use statedb::Reader;
use tables::NodeRow;
use wire::own;

use super::MAX_ANSWER;

/// Requests that one examination answers; further ones are ignored. People send them, and rarely two at once.
const PENDING: usize = 8;
/// Pause after an examination, so that a flood of requests cannot keep a node busy.
const REST: Duration = Duration::from_secs(1);
/// Nodes begin at random times, about 500 per second, because each one connects to every remote cluster.
const SPREAD_PER_NODE: Duration = Duration::from_millis(2);
/// Time limit of an examination. Its slowest part waits 15 s for a store that does not answer.
const EXAMINATION: Duration = Duration::from_secs(40);

pub(crate) struct Inputs {
    pub(crate) store: Arc<dyn Backend>,
    pub(crate) cluster: ClusterName,
    pub(crate) node: NodeName,
    pub(crate) nodes: Reader<NodeRow>,
}

/// Answers until the future is dropped. `socket` is that of the local API.
pub(crate) async fn answer(inputs: Inputs, socket: std::path::PathBuf) {
    answer_with(inputs, || examine(&socket)).await;
}

async fn answer_with<F: Future<Output = Result<Vec<u8>, String>>>(inputs: Inputs, examine: impl Fn() -> F) {
    let Inputs { store, cluster, node, nodes } = &inputs;
    let mut requests = Following::new(Arc::clone(store), own::doctor_requests_prefix(cluster));
    let mut pending = BTreeMap::new();
    loop {
        while pending.is_empty() {
            note(&mut pending, cluster, requests.next().await);
        }
        let count = nodes.snapshot().count("cluster", cluster.as_str());
        runtime::sleep((SPREAD_PER_NODE * count as u32).mul_f64(rand::random())).await;
        let answer = bytes::Bytes::from(examine().await.unwrap_or_else(|why| failure(&inputs, &why)));
        for (id, lease) in std::mem::take(&mut pending) {
            let key = own::doctor_answer_key(cluster, id, node);
            if let Err(error) = store.put(key.into(), answer.clone(), Some(lease)).await {
                tracing::debug!(error = error.full(), "an examination was not delivered");
            }
        }
        // Everything that came meanwhile is read now, so that one examination answers it.
        let rest = async {
            loop {
                note(&mut pending, cluster, requests.next().await);
            }
        };
        tokio::time::timeout(REST, rest).await.ok();
    }
}

/// A request without a lease is ignored: its answers would stay forever.
fn note(pending: &mut BTreeMap<u64, LeaseId>, cluster: &ClusterName, events: Vec<Event>) {
    for event in events {
        match event {
            Event::Created(kv) if pending.len() < PENDING => {
                pending.extend(own::parse_doctor_request_key(cluster, &kv.key).zip(kv.lease));
            }
            Event::Deleted { key, .. } => {
                own::parse_doctor_request_key(cluster, &key).map(|id| pending.remove(&id));
            }
            _ => {}
        }
    }
}

/// Runs the command that Kubernetes users run in the agent's pod. As another process it cannot block the agent, and its
/// memory is returned when it ends. `/proc/self/exe` is this version even after a package has replaced the file.
async fn examine(socket: &Path) -> Result<Vec<u8>, String> {
    let mut command = tokio::process::Command::new("/proc/self/exe");
    command.args(["doctor", "--this-node", "--output=json", "--socket-path"]).arg(socket);
    let output = tokio::time::timeout(EXAMINATION, command.stdin(Stdio::null()).kill_on_drop(true).output()).await;
    let output = output.map_err(|_| format!("no end within {EXAMINATION:?}"))?.map_err(|error| error.to_string())?;
    let examination: Examination = serde_json::from_slice(&output.stdout)
        .map_err(|_| String::from_utf8_lossy(&output.stderr).trim().chars().take(500).collect::<String>())?;
    let answer = serde_json::to_vec(&examination).map_err(|error| error.to_string())?;
    if answer.len() > MAX_ANSWER { Err(format!("its result has more than {MAX_ANSWER} bytes")) } else { Ok(answer) }
}

fn failure(inputs: &Inputs, why: &str) -> Vec<u8> {
    let finding = Finding {
        severity: Severity::Error,
        layer: Layer::Agent,
        to: inputs.cluster.to_string(),
        message: format!("the examination failed: {why}"),
        fix: "causeway doctor --this-node    # on that node".to_owned(),
    };
    let (cluster, node) = (inputs.cluster.to_string(), inputs.node.to_string());
    let examination = Examination { cluster, node, findings: vec![finding], ..Examination::default() };
    serde_json::to_vec(&examination).expect("texts are always JSON")
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use kvstore::fake::Fake;

    use super::*;

    /// Runs a story beside the agent of node `a`; returns how often that examined itself.
    async fn beside_agent(store: &Fake, story: impl Future<Output = ()>) -> usize {
        let (cluster, node) = ("east".parse().unwrap(), "a".parse().unwrap());
        let inputs = Inputs { store: Arc::new(store.clone()), cluster, node, nodes: statedb::table().1 };
        let runs = Cell::new(0);
        let examine = || {
            runs.set(runs.get() + 1);
            std::future::ready(Ok(br#"{"node":"a"}"#.to_vec()))
        };
        tokio::select! { () = answer_with(inputs, examine) => {}, () = story => {} }
        runs.get()
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_node_has_no_answer_and_no_key_stays() {
        let (store, east) = (Fake::new(), "east".parse().unwrap());
        let story = async {
            let nodes = vec!["a".to_owned(), "b".to_owned()];
            let answers =
                super::super::ask(Arc::new(store.clone()), &east, nodes, Duration::from_secs(9)).await.unwrap();
            assert_eq!(answers["a"].as_ref().map(|answer| answer.node.as_str()), Some("a"));
            assert_eq!(answers["b"], None);
        };
        assert_eq!(beside_agent(&store, story).await, 1);
        assert_eq!(kvstore::list(&store, "causeway/", 0).await.unwrap().kvs, []);
    }

    #[tokio::test(start_paused = true)]
    async fn a_flood_costs_one_examination_a_second_and_a_request_without_a_lease_none() {
        for (is_leased, expected) in [(true, 9..=12), (false, 0..=0)] {
            let (store, east) = (Fake::new(), "east".parse().unwrap());
            let lease = store.lease_grant(Duration::from_secs(60)).await.unwrap().id;
            let story = async {
                for id in 0..1000 {
                    let key = own::doctor_request_key(&east, id).into();
                    store.put(key, "".into(), is_leased.then_some(lease)).await.unwrap();
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            };
            let runs = beside_agent(&store, story).await;
            assert!(expected.contains(&runs), "{runs} examinations in 10 s");
        }
    }
}
