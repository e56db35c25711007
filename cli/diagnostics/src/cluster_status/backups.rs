//! Whether the scheduled snapshots of the chart's store succeed.

use anyhow::Result;
use cli_support::kubernetes::{Cluster, items};
use serde_json::Value;

use super::workload::Workload;

const CRON_JOB: &str = "causeway-store-backup";

/// Adds to the store's report the last Job that has ended, if it has failed, and the pods of those that run.
pub(super) async fn ask(cluster: &Cluster, store: &mut Workload) -> Result<()> {
    let batch = format!("/apis/batch/v1/namespaces/{}", cluster.namespace);
    // Whoever may not read it gets the rest of the status.
    let Ok(Some(cron_job)) = cluster.get(&format!("{batch}/cronjobs/{CRON_JOB}")).await else { return Ok(()) };
    let mut jobs = cluster.list(&format!("{batch}/jobs")).await?;
    jobs.retain(|job| items(&job["metadata"]["ownerReferences"]).any(|owner| owner["name"] == CRON_JOB));
    if let Some(failure) = last_failure(&cron_job, &jobs) {
        store.errors.add(CRON_JOB, failure);
    }
    if cron_job["spec"]["suspend"] == true {
        store.notices.add(CRON_JOB, "the CronJob is suspended, so no backups are made".to_owned());
    }
    for job in jobs.iter().filter(|job| end_of(job).is_none()) {
        let name = job["metadata"]["name"].as_str().unwrap_or_default();
        for pod in cluster.list(&format!("{}?labelSelector=job-name%3D{name}", cluster.path("pods"))).await? {
            store.add_trouble(&pod, false);
            if let Some(obstacle) = obstacle(name, &pod) {
                store.errors.add(CRON_JOB, obstacle);
            }
        }
    }
    Ok(())
}

fn last_failure(cron_job: &Value, jobs: &[Value]) -> Option<String> {
    let ended = jobs.iter().filter_map(|job| Some((job, end_of(job)?)));
    let (job, end) = ended.max_by_key(|(job, _)| job["metadata"]["creationTimestamp"].as_str())?;
    let (name, why) = (job["metadata"]["name"].as_str()?, end["message"].as_str().unwrap_or_default());
    let last_good = cron_job["status"]["lastSuccessfulTime"].as_str();
    let last_good = last_good.map_or("none has succeeded".to_owned(), |time| format!("the last good one is of {time}"));
    (end["type"] != "Complete")
        .then(|| format!("the backup {name} has failed ({why}), and {last_good}: see store.backups.volume"))
}

/// A Job fails only after many attempts, or half an hour.
fn obstacle(job: &str, pod: &Value) -> Option<String> {
    if items(&pod["status"]["containerStatuses"]).any(has_failed) {
        return Some(format!("an attempt of the backup {job} has failed: see `kubectl logs job/{job}`"));
    }
    let refusal = items(&pod["status"]["conditions"]).find(|condition| condition["reason"] == "Unschedulable")?;
    let why = refusal["message"].as_str().unwrap_or_default();
    Some(format!("no node can run the backup {job} ({why}): see the volume and the tolerations of store.backups"))
}

fn has_failed(container: &Value) -> bool {
    let exit_code = |state: &str| container[state]["terminated"]["exitCode"].as_i64();
    exit_code("state").or(exit_code("lastState")).is_some_and(|code| code != 0)
}

/// The condition with which a Job has ended. One whose node is down gets no further than `FailureTarget`.
fn end_of(job: &Value) -> Option<&Value> {
    let is_end =
        |condition: &&Value| matches!(condition["type"].as_str(), Some("Complete" | "Failed" | "FailureTarget"));
    items(&job["status"]["conditions"]).filter(is_end).find(|condition| condition["status"] == "True")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_backup_that_cannot_succeed_counts_before_its_job_fails() {
        let said = |status: Value| obstacle("job-1", &json!({"status": status}));
        let ended =
            |state: &str, code: i64| json!({"containerStatuses": [{state: {"terminated": {"exitCode": code}}}]});
        assert_eq!([said(json!({"phase": "Pending"})), said(ended("state", 0))], [None, None]);
        for state in ["state", "lastState"] {
            assert!(said(ended(state, 1)).unwrap().contains("kubectl logs job/job-1"));
        }
        let refusal = json!({"reason": "Unschedulable", "message": "persistentvolumeclaim not found"});
        assert!(said(json!({"conditions": [refusal]})).unwrap().contains("persistentvolumeclaim not found"));
    }

    /// Regression: every backup failed, and the status was OK.
    #[test]
    fn a_failed_backup_counts_until_a_later_one_has_succeeded() {
        let said = |ends: &[&str]| {
            let job = |(hour, end): (usize, &&str)| {
                let metadata = json!({"name": format!("job-{hour}"), "creationTimestamp": format!("T0{hour}")});
                json!({"metadata": metadata, "status": {"conditions": [{"type": end, "status": "True"}]}})
            };
            last_failure(
                &json!({"status": {"lastSuccessfulTime": "noon"}}),
                &Vec::from_iter(ends.iter().enumerate().map(job)),
            )
        };
        assert_eq!([said(&[]), said(&["Failed", "Complete"]), said(&["Complete", "Suspended"])], [None, None, None]);
        assert!(said(&["Complete", "FailureTarget"]).is_some());
        let failure = said(&["Complete", "Failed", "Suspended"]).unwrap();
        assert!(failure.contains("job-1 has failed") && failure.contains("of noon"), "{failure}");
    }
}
