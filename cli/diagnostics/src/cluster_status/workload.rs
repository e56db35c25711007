//! How a DaemonSet or a Deployment stands, with its pods.

use std::collections::BTreeMap;

use cli_support::kubernetes::items;
use serde::Serialize;
use serde_json::Value;

/// No upgrade replaces the pods of this DaemonSet, because that would cut their nodes off.
const STAYS: &str = "causeway-wireguard";

#[derive(Serialize)]
pub(super) struct Workload {
    pub(super) kind: &'static str,
    pub(super) name: String,
    pub(super) desired: u64,
    pub(super) ready: u64,
    pub(super) available: u64,
    pub(super) updated: u64,
    /// The number of pods in each phase.
    pub(super) phases: BTreeMap<String, usize>,
    /// The number of pods with each image.
    pub(super) images: BTreeMap<String, usize>,
    pub(super) errors: Messages,
    pub(super) warnings: Messages,
    /// What is worth knowing, and is not waited for.
    pub(super) notices: Messages,
    #[serde(skip)]
    selector: Value,
}

/// Messages, each with the pods that it is about.
#[derive(Default, Serialize)]
pub(super) struct Messages(pub(super) BTreeMap<String, Vec<String>>);

// === impl Workload ===

impl Workload {
    pub(super) fn new(kind: &'static str, object: &Value, pods: &[Value], nodes: usize) -> Self {
        let count = |field: &str| object["status"][field].as_u64().unwrap_or(0);
        let [desired, all, ready, available, updated] = match kind {
            "DaemonSet" => [
                "desiredNumberScheduled",
                "currentNumberScheduled",
                "numberReady",
                "numberAvailable",
                "updatedNumberScheduled",
            ],
            _ => ["", "replicas", "readyReplicas", "availableReplicas", "updatedReplicas"],
        }
        .map(count);
        let mut workload = Self {
            kind,
            name: text(&object["metadata"]["name"]),
            desired: object["spec"]["replicas"].as_u64().unwrap_or(desired),
            ready,
            available,
            updated,
            phases: BTreeMap::new(),
            images: BTreeMap::new(),
            errors: Messages::default(),
            warnings: Messages::default(),
            notices: Messages::default(),
            selector: object["spec"]["selector"]["matchLabels"].clone(),
        };
        let (name, desired) = (workload.name.clone(), workload.desired);
        // Each replica needs a node of its own.
        let possible = desired.min(nodes.max(1) as u64);
        // Right after a change, the counts are still those of the pods before it.
        if count("observedGeneration") < object["metadata"]["generation"].as_u64().unwrap_or(0) {
            workload.errors.add(&name, "Kubernetes has not begun to roll it out".to_owned());
        } else if desired == 0 {
            workload
                .errors
                .add(&name, "it has no pods: look at its replicas, node selector and tolerations".to_owned());
        } else if available < possible {
            workload.errors.add(&name, format!("{} of {desired} pods are not ready", desired - available));
        } else if updated < all && name == STAYS {
            let advice = "delete each of the others while its node is drained";
            workload.notices.add(&name, format!("{updated} of {all} pods are new: {advice}"));
        } else if updated < all {
            workload.errors.add(&name, format!("it is being rolled out: {updated} of {all} pods are new"));
        } else if possible < desired {
            workload.notices.add(&name, format!("it has {desired} replicas, but the cluster has fewer nodes"));
        }
        for pod in pods.iter().filter(|pod| workload.has(pod)).collect::<Vec<_>>() {
            workload.add_pod(pod, possible < desired);
        }
        workload
    }

    /// Whether this is one of its pods, and is not being deleted.
    pub(super) fn has(&self, pod: &Value) -> bool {
        let mut wanted = self.selector.as_object().into_iter().flatten();
        pod["metadata"]["deletionTimestamp"].is_null()
            && wanted.all(|(key, value)| pod["metadata"]["labels"][key] == *value)
    }

    fn add_pod(&mut self, pod: &Value, may_lack_node: bool) {
        *self.phases.entry(text(&pod["status"]["phase"])).or_default() += 1;
        *self.images.entry(text(&pod["spec"]["containers"][0]["image"])).or_default() += 1;
        self.add_trouble(pod, may_lack_node);
    }

    /// Tells of a pod that is stuck or pending.
    pub(super) fn add_trouble(&mut self, pod: &Value, may_lack_node: bool) {
        let (status, node) = (&pod["status"], pod["spec"]["nodeName"].as_str());
        let place = text(&pod["metadata"]["name"]) + &node.map(|node| format!(" on {node}")).unwrap_or_default();
        let mut containers = items(&status["initContainerStatuses"]).chain(items(&status["containerStatuses"]));
        let is_stuck = |it: &&Value| {
            it["state"]["waiting"]["reason"].as_str().is_some_and(|why| why.contains("Err") || why.contains("BackOff"))
        };
        if let Some(container) = containers.find(is_stuck) {
            let (waiting, ended) = (&container["state"]["waiting"], &container["lastState"]["terminated"]);
            let said = ended["message"].as_str().or(waiting["message"].as_str()).unwrap_or_default();
            let (name, reason) = (text(&container["name"]), text(&waiting["reason"]));
            self.errors
                .add(&place, format!("container {name}: {reason}: {}", said.trim().lines().last().unwrap_or_default()));
        } else if status["phase"] == "Pending" && (node.is_some() || !may_lack_node) {
            let why = items(&status["conditions"]).find_map(|it| it["message"].as_str()).unwrap_or("it is starting");
            self.warnings.add(&place, format!("the pod is pending: {why}"));
        }
    }
}

// === impl Messages ===

impl Messages {
    pub(super) fn add(&mut self, place: &str, message: String) {
        self.0.entry(message).or_default().push(place.to_owned());
    }
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}
