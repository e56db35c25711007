//! The notes that the placer leaves on the ConfigMap that lists the members of the chart's store.

use std::collections::BTreeMap;

use anyhow::Result;
use cli_support::kubernetes::{Cluster, items};
use serde_json::Value;

use super::workload::Workload;

const RECORD: &str = "causeway-store-address";

const STORE: &str = "causeway-store";
pub(super) const PLACER: &str = "causeway-store-placer";

/// Whether the pods of a workload run the members that the placer chooses.
pub(super) fn is_needed_by(workload: &Value) -> bool {
    let containers = items(&workload["spec"]["template"]["spec"]["containers"]);
    let mut words = containers.flat_map(|container| items(&container["command"]).chain(items(&container["args"])));
    words.any(|word| word == "serve-store")
}

/// Gives the store or its placer an error if the other's Deployment is missing.
pub(super) fn check_both_exist(workloads: &mut [Workload], needs_placer: bool) {
    let position = |name: &str| workloads.iter().position(|workload| workload.name == name);
    let (present, missing) = match (position(STORE), position(PLACER)) {
        (Some(store), None) if needs_placer => (store, PLACER),
        (None, Some(placer)) => (placer, STORE),
        _ => return,
    };
    workloads[present].errors.add(missing, "this Deployment is missing: `helm upgrade` makes it again".to_owned());
}

/// Adds them to the store's report.
pub(super) async fn ask(cluster: &Cluster, nodes: &[Value], store: &mut Workload) -> Result<()> {
    let record = cluster.get(&format!("{}/{RECORD}", cluster.path("configmaps"))).await?;
    add_notes(record.as_ref(), nodes, store);
    Ok(())
}

fn add_notes(record: Option<&Value>, nodes: &[Value], store: &mut Workload) {
    let Some(record) = record else {
        let problem = "this ConfigMap is missing, so no pod of the store can start: `helm upgrade` makes it again";
        return store.errors.add(RECORD, problem.to_owned());
    };
    let notes = &record["metadata"]["annotations"];
    let members = notes["causeway/members"].as_str().unwrap_or("{}");
    match serde_json::from_str::<BTreeMap<String, serde_json::Map<String, Value>>>(members) {
        // Its pod stays ready until Kubernetes collects it, and the placer may have been on the same node.
        Ok(members) => {
            for name in members.keys().filter(|name| nodes.iter().all(|node| node["metadata"]["name"] != **name)) {
                store
                    .errors
                    .add(STORE, format!("the Node {name} is deleted, and the placer has not removed its member yet"));
            }
        }
        Err(_) => {
            let problem = "the annotation causeway/members is damaged, so no pod of the store can start: remove it";
            store.errors.add(RECORD, problem.to_owned());
        }
    }
    if let Some(problem) = notes["causeway/problem"].as_str() {
        store.errors.add(PLACER, problem.to_owned());
    }
    if let Some(shortfall) = notes["causeway/shortfall"].as_str() {
        store.notices.add(STORE, shortfall.to_owned());
    }
    if let Some(loss) = notes["causeway/loss"].as_str() {
        store.notices.add(RECORD, format!("{loss}. Remove the annotation causeway/loss to end this notice"));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn report(annotations: Option<Value>) -> Workload {
        let mut store = Workload::new("Deployment", &json!({}), &[], 1);
        store.errors.0.clear();
        let record = annotations.map(|annotations| json!({"metadata": {"annotations": annotations}}));
        add_notes(record.as_ref(), &[json!({"metadata": {"name": "n1"}})], &mut store);
        store
    }

    /// Regression: the status was OK until the next restart of a member.
    #[test]
    fn a_missing_or_damaged_record_is_an_error() {
        let error = |annotations| report(annotations).errors.0.into_keys().next();
        assert_eq!(error(Some(json!({"causeway/members": r#"{"n1": {}}"#}))), None);
        assert!(error(None).unwrap().contains("is missing"));
        for damaged in ["{", "[]", r#"{"n1": 1}"#] {
            assert!(error(Some(json!({"causeway/members": damaged}))).unwrap().contains("is damaged"), "{damaged}");
        }
    }

    /// Regression: the store was OK while its only member's machine was off.
    #[test]
    fn a_member_without_a_node_is_an_error() {
        let store = report(Some(json!({"causeway/members": r#"{"n1": {}, "n2": {}}"#})));
        assert_eq!(Vec::from_iter(store.errors.0.keys().map(|error| &error[..22])), ["the Node n2 is deleted"]);
    }

    /// Regression: without its placer, the store was OK.
    #[test]
    fn the_store_and_its_placer_need_each_other() {
        let missing = |names: &[&str], word: &str| {
            let spec = json!({"template": {"spec": {"containers": [{"args": ["chart", word]}]}}});
            let object = |name: &&str| json!({"metadata": {"name": name}, "spec": spec});
            let mut workloads =
                Vec::from_iter(names.iter().map(|name| Workload::new("Deployment", &object(name), &[], 1)));
            check_both_exist(&mut workloads, is_needed_by(&object(&STORE)));
            workloads.iter().flat_map(|workload| workload.errors.0.keys()).any(|error| error.contains("is missing"))
        };
        assert!(missing(&[STORE], "serve-store") && missing(&[PLACER], "place-store"));
        assert!(!missing(&[STORE, PLACER], "serve-store") && !missing(&[STORE], "serve") && !missing(&[], "serve"));
    }

    #[test]
    fn a_store_that_began_empty_says_so() {
        let store = report(Some(json!({"causeway/loss": "the store began empty"})));
        assert!(store.errors.0.is_empty());
        assert!(store.notices.0.keys().any(|notice| notice.starts_with("the store began empty")));
    }
}
