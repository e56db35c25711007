//! The notes that the placer leaves on the ConfigMap that lists the members of the chart's store.

use std::collections::BTreeMap;

use anyhow::Result;
use cli_support::kubernetes::Cluster;
use serde_json::Value;

use super::workload::Workload;

const RECORD: &str = "causeway-store-address";

/// Adds them to the store's report.
pub(super) async fn ask(cluster: &Cluster, store: &mut Workload) -> Result<()> {
    let record = cluster.get(&format!("{}/{RECORD}", cluster.path("configmaps"))).await?;
    add_notes(record.as_ref(), store);
    Ok(())
}

fn add_notes(record: Option<&Value>, store: &mut Workload) {
    let Some(record) = record else {
        let problem = "this ConfigMap is missing, so no pod of the store can start: `helm upgrade` makes it again";
        return store.errors.add(RECORD, problem.to_owned());
    };
    let notes = &record["metadata"]["annotations"];
    let members = notes["causeway/members"].as_str().unwrap_or("{}");
    if serde_json::from_str::<BTreeMap<String, serde_json::Map<String, Value>>>(members).is_err() {
        let problem = "the annotation causeway/members is damaged, so no pod of the store can start: remove it";
        store.errors.add(RECORD, problem.to_owned());
    }
    if let Some(problem) = notes["causeway/problem"].as_str() {
        store.errors.add("causeway-store-placer", problem.to_owned());
    }
    if let Some(shortfall) = notes["causeway/shortfall"].as_str() {
        store.notices.add("causeway-store", shortfall.to_owned());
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
        add_notes(record.as_ref(), &mut store);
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

    #[test]
    fn a_store_that_began_empty_says_so() {
        let store = report(Some(json!({"causeway/loss": "the store began empty"})));
        assert!(store.errors.0.is_empty());
        assert!(store.notices.0.keys().any(|notice| notice.starts_with("the store began empty")));
    }
}
