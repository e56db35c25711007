//! `causeway chaos` as a user runs it, against both clusters. East first gets a store of three members.

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::store_members::{CHOSEN, CONTROL_PLANE, add_machine};
use crate::kubernetes::cluster::SETTLE;
use crate::kubernetes::stage::Stage;
use crate::wait_until;

pub(super) fn hold(stage: &mut Stage) -> Result<String> {
    if stage.east.kubectl("get node east-3").is_err() {
        add_machine(stage, 3)?;
        stage.east.kubectl(&format!("label nodes east-1 east-2 {CHOSEN}= {CONTROL_PLANE}="))?;
        stage.east.install(&json!({"store": {"nodeSelector": {CHOSEN: ""}}}))?;
    }
    wait_until("the store has three members", 2 * SETTLE, || {
        let pods = stage.east.kubectl("-n kube-system get pods -l k8s-app=causeway-store --no-headers")?;
        ensure!(pods.lines().count() == 3 && pods.matches("2/2").count() == 3, "{pods}");
        Ok(())
    })?;
    stage.east.wait_for_rollout("kube-system")?;
    // The directory of the run is removed with the clusters.
    let (user, folder) = (stage.administrator()?, stage.plan.dir.with_file_name("chaos-report"));
    let (time, clusters) = (if stage.is_long { "1h" } else { "2m" }, "--context east --context west");
    // Five nodes share the cores with their probes. At the full rate, wireguard-go cannot empty its socket in time.
    user.causeway(&format!(
        "chaos run random --for {time} --rate 20 --yes --keep-going {clusters} --report-dir {}",
        folder.display()
    ))?;
    let repaired = user.causeway(&format!("chaos repair {clusters}"))?;
    ensure!(!repaired.contains("removed"), "the run has left something: {repaired}");
    let report: Value = serde_json::from_slice(&std::fs::read(folder.join("report.json"))?)?;
    ensure!(report["scenarios"][0]["paths"].to_string().contains("HTTP rule"), "no request has met an HTTP rule");
    Ok(format!(
        "{} rounds in {time}; the report is in {}",
        report["scenarios"].as_array().map_or(0, Vec::len),
        folder.display()
    ))
}
