//! Whether the scheduled snapshots of the chart's store succeed.

use anyhow::Result;
use cli_support::kubernetes::{Cluster, items};
use croner::Cron;
use jiff::tz::Offset;
use jiff::{SignedDuration, Timestamp};
use serde_json::Value;

use super::workload::Workload;

const CRON_JOB: &str = "causeway-store-backup";
/// A cloud takes up to a minute to attach a volume.
const STARTS_WITHIN: SignedDuration = SignedDuration::from_secs(120);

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
    } else if jobs.iter().all(|job| end_of(job).is_some()) && is_overdue(&cron_job, Timestamp::now()) {
        let advice = format!("see `kubectl describe cronjob/{CRON_JOB}`");
        store.errors.add(CRON_JOB, format!("a backup is due but has no Job, and {}: {advice}", last_good(&cron_job)));
    }
    for job in jobs.iter().filter(|job| end_of(job).is_none()) {
        let name = job["metadata"]["name"].as_str().unwrap_or_default();
        let pods = cluster.list(&format!("{}?labelSelector=job-name%3D{name}", cluster.path("pods"))).await?;
        if is_stuck(job, &pods, Timestamp::now()) {
            let advice = format!("see `kubectl describe job/{name}`; later ones wait until it ends or is deleted");
            store
                .errors
                .add(CRON_JOB, format!("the backup {name} does not start, and {}: {advice}", last_good(&cron_job)));
        }
        for pod in pods {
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
    let advice = match end["type"].as_str()? {
        "Complete" => return None,
        "Failed" => "see store.backups.volume",
        _ => "if its node is down, delete that Job, since later ones wait for it",
    };
    Some(format!("the backup {name} has failed ({why}), and {}: {advice}", last_good(cron_job)))
}

fn last_good(cron_job: &Value) -> String {
    let time = cron_job["status"]["lastSuccessfulTime"].as_str();
    time.map_or("none has succeeded".to_owned(), |time| format!("the last good one is of {time}"))
}

/// Whether its pod is refused, as by a quota, or does not get its volume.
fn is_stuck(job: &Value, pods: &[Value], now: Timestamp) -> bool {
    let created = job["metadata"]["creationTimestamp"].as_str().and_then(|time| time.parse::<Timestamp>().ok());
    let is_late = created.is_some_and(|created| now.duration_since(created) > STARTS_WITHIN);
    is_late && pods.iter().all(|pod| pod["status"]["phase"] == "Pending")
}

/// Whether its last Job is older than the schedule allows, as when a quota or a webhook refuses Jobs.
fn is_overdue(cron_job: &Value, now: Timestamp) -> bool {
    let last = cron_job["status"]["lastScheduleTime"].as_str().or(cron_job["metadata"]["creationTimestamp"].as_str());
    let Some(last) = last.and_then(|time| time.parse::<Timestamp>().ok()) else { return false };
    let Some(pause) = longest_pause(cron_job["spec"]["schedule"].as_str().unwrap_or_default(), last) else {
        return false;
    };
    // A twentieth of a day covers the hour in which summer time ends.
    now.duration_since(last) > pause + STARTS_WITHIN.max(pause / 20)
}

/// From `last` to the next time of the schedule. That counts in the controller's time zone, which may be any.
fn longest_pause(schedule: &str, last: Timestamp) -> Option<SignedDuration> {
    if let Some(interval) = schedule.strip_prefix("@every ") {
        return interval.trim().parse().ok();
    }
    let schedule: Cron = schedule.parse().ok()?;
    let pause_at = |half_hours: i32| {
        let local = Offset::from_seconds(half_hours * 1800).ok()?.to_datetime(last);
        Some(schedule.find_next_occurrence(&local, false).ok()?.duration_since(local))
    };
    (-24..=28).filter_map(pause_at).max()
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

    /// Regression: a quota refused each pod, and the status was OK.
    #[test]
    fn a_backup_that_has_not_started_after_minutes_is_stuck() {
        let job = json!({"metadata": {"creationTimestamp": "2027-01-01T12:00:00Z"}});
        let [soon, late] = ["2027-01-01T12:01:00Z", "2027-01-01T12:03:00Z"].map(|time| time.parse().unwrap());
        let pod = |phase| [json!({"status": {"phase": phase}})];
        assert!(is_stuck(&job, &[], late) && is_stuck(&job, &pod("Pending"), late));
        assert!(!is_stuck(&job, &[], soon) && !is_stuck(&job, &pod("Running"), late));
    }

    /// Regression: a quota refused each Job, and the status was OK.
    #[test]
    fn a_backup_is_overdue_by_its_schedule_in_any_time_zone() {
        let last: Timestamp = "2027-01-01T18:00:00Z".parse().unwrap();
        for (schedule, in_time, overdue) in [
            ("* * * * *", 2, 4),
            ("0 * * * *", 62, 64),
            ("0 3 * * *", 25 * 60, 26 * 60),
            ("@every 1h30m", 90, 100),
            ("@hourly", 62, 64),
        ] {
            let cron_job = json!({"spec": {"schedule": schedule}, "status": {"lastScheduleTime": last.to_string()}});
            let after = |minutes| is_overdue(&cron_job, last + SignedDuration::from_mins(minutes));
            assert!(!after(in_time) && after(overdue), "{schedule}");
        }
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
