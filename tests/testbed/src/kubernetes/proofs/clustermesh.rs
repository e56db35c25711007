//! Two clusters that were installed apart meet by `causeway clustermesh enable` and `connect`.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::super::cluster::wait_for_text;
use super::super::stage::Stage;
use super::super::{traffic, workload};
use crate::wait_until;

const BOTH: &str = "--context east --destination-context west";

/// The time in which packets must cross. A mounted Secret would take up to a minute.
const PROMISED: Duration = Duration::from_secs(20);

pub(super) fn meet(stage: &mut Stage) -> Result<String> {
    let admin = stage.administrator()?;
    for cluster in stage.clusters() {
        ["web", "client"].iter().try_for_each(|app| cluster.apply(workload::deployment(app)))?;
    }
    let (web, clients) = (stage.pods("web")?, stage.pods("client")?);
    ensure!(workload::ask(&clients[0], web[3].ip(false)).is_err(), "packets cross before the clusters have met");
    admin.causeway("clustermesh enable --context east")?;
    admin.causeway("clustermesh enable --context west --enable-kvstoremesh=false --wait")?;
    let nowhere = format!("--destination-endpoint {}:32380", stage.west.nodes[0].plan.ipv4);
    let refusals = ["different certificate authorities", "cannot reach the API server of west"];
    admin.is_refused(&format!("clustermesh connect {BOTH} {nowhere}"), &refusals)?;
    stage.east.wait_for_rollout("kube-system")?;

    let seconds = connect(stage)?;
    let status = admin.causeway("clustermesh status --context east --wait")?;
    ensure!(
        status.contains("west: 2/2 configured, 2/2 connected - KVStoreMesh: 1/1 configured, 1/1 connected"),
        "{status}"
    );
    let status = admin
        .causeway("clustermesh status --context west --wait -o jsonpath={.connectivity.clusters.east.connected}")?;
    ensure!(status.trim() == "2", "{status}");
    let steps = admin.causeway("clustermesh troubleshoot --context east")?;
    ensure!(steps.contains("container kvstoremesh") && steps.contains("cilium/cluster-config/west"), "{steps}");
    Ok(format!("enable and connect, each cluster with an authority of its own; packets cross after {seconds:.1} s"))
}

/// Returns how many seconds after the command's end all pods reach those of the other cluster. No pod may restart for it.
fn connect(stage: &Stage) -> Result<f64> {
    let (web, clients) = (stage.pods("web")?, stage.pods("client")?);
    let pods =
        || stage.clusters().map(|cluster| cluster.kubectl("-n kube-system get pods -o name").unwrap_or_default());
    let before = pods();
    stage.administrator()?.causeway(&format!("clustermesh connect {BOTH} --allow-mismatching-ca"))?;
    let connected = Instant::now();
    wait_until("packets cross", PROMISED, || {
        clients
            .iter()
            .zip(web.iter().rev())
            .try_for_each(|(client, web)| workload::ask(client, web.ip(false)).map(drop))
    })?;
    let seconds = connected.elapsed().as_secs_f64();
    ensure!(pods() == before, "connect has replaced pods: {before:?} are now {:?}", pods());
    Ok(seconds)
}

/// East's certificates are Helm's, west's those of its CronJob.
pub(super) fn rotate(stage: &mut Stage) -> Result<String> {
    let admin = stage.administrator()?;
    let counts = traffic::during(stage, None, |stage| {
        let all = |command: &str| {
            ["east", "west"]
                .iter()
                .try_for_each(|name| admin.causeway(&format!("{command} --context {name}")).map(drop))
        };
        let new_connections_work = || {
            wait_for_text("cilium-ca #2", || admin.causeway("clustermesh troubleshoot --context east"))?;
            wait_for_text("cilium-ca #2", || admin.causeway("clustermesh troubleshoot --context west"))
        };
        all("certificates rotate")?;
        new_connections_work()?;
        admin.causeway(&format!("clustermesh connect {BOTH} --allow-mismatching-ca"))?;
        all("certificates rotate --finish --force")?;
        new_connections_work()?;

        admin.causeway("certificates issue remote --context west --valid-for 120s")?;
        wait_for_text("expires within a day", || stage.west.nodes[0].causeway("status"))?;
        let mut run = 0;
        wait_until("the CronJob renews it", Duration::from_secs(110), || {
            run += 1;
            stage
                .west
                .kubectl(&format!("-n kube-system create job --from=cronjob/causeway-certificates renew-{run}"))?;
            stage.west.kubectl(&format!("-n kube-system wait job/renew-{run} --for=condition=Complete"))?;
            stage.west.kubectl(&format!("-n kube-system delete job/renew-{run}"))?;
            let shown = admin.causeway("certificates show --context west")?;
            ensure!(!shown.contains("expires within"), "{shown}");
            Ok(())
        })?;
        all("clustermesh status --wait")
    })?;
    Ok(format!("both authorities are replaced, and a short certificate raises an alarm and is renewed; {counts}"))
}

pub(super) fn part_and_meet_again(stage: &mut Stage) -> Result<String> {
    let (admin, web, clients) = (stage.administrator()?, stage.pods("web")?, stage.pods("client")?);
    admin.causeway(&format!("clustermesh disconnect {BOTH}"))?;
    workload::is_kept_out(&clients[0], &web[3])?;
    for name in ["east", "west"] {
        wait_for_text("No cluster connected", || admin.causeway(&format!("clustermesh status --context {name}")))?;
    }
    Ok(format!("after disconnect no packet crosses, and {:.1} s after connect they do again", connect(stage)?))
}
