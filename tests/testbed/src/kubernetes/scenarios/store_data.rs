//! East's store keeps its data while a node pool replaces all its nodes, and goes back to a snapshot.

use std::collections::VecDeque;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use super::store_members::{CHOSEN, add_machine, has_voters, kvstore, lose};
use crate::kubernetes::cluster::{Cluster, SETTLE};
use crate::kubernetes::node::Node;
use crate::kubernetes::stage::Stage;
use crate::kubernetes::{traffic, workload};
use crate::wait_until;

pub(super) fn outlives_its_nodes(stage: &mut Stage) -> Result<String> {
    traffic::during(stage, None, |stage| {
        kvstore(&stage.east, None, "set --key before --value kept")?;
        // The addresses of lower numbers belong to other scenarios and clusters.
        let mut machines = VecDeque::from([add_machine(stage, 60)?]);
        stage.east.install(&json!({"store": {"nodeSelector": {CHOSEN: ""}, "evictable": true}}))?;
        has_voters(&stage.east, &machines)?;
        let status = stage.administrator()?.causeway("status --wait --context east")?;
        ensure!(status.contains("it has 1 of 3 members"), "{status}");
        replace_first(stage, &mut machines, 61).context("the only member")?;
        revoke_first(stage, &mut machines, 67).context("a revoked node")?;

        machines.extend([add_machine(stage, 62)?, add_machine(stage, 63)?]);
        has_voters(&stage.east, &machines)?;
        goes_back_to_a_snapshot(stage, &machines)?;
        outlives_its_files(stage, &machines)?;
        a_job_saves_one(&stage.east)?;
        (64..67).try_for_each(|number| replace_first(stage, &mut machines, number))?;

        moves_back(stage, &mut machines)
    })
}

/// Brings the store to where it was at the beginning, and removes these machines.
pub(super) fn moves_back(stage: &Stage, machines: &mut VecDeque<Node>) -> Result<()> {
    stage.east.install(&json!({"store": {"nodeName": "east-1", "evictable": false}}))?;
    wait_until("the store is back on east-1", 2 * SETTLE, || {
        let list = kvstore(&stage.east, None, "member list")?;
        ensure!(list.lines().count() == 1 && list.contains(", east-1, "), "{list}");
        Ok(())
    })?;
    machines.iter_mut().try_for_each(|machine| remove(stage, machine))?;
    // With --reuse-values, the first null removes the key only from the user's values. Helm keeps a copy among the chart's.
    for _ in 0..2 {
        stage.east.install(&json!({"store": {"nodeName": "", "nodeSelector": {CHOSEN: null}}}))?;
    }
    stage.east.wait_for_rollout("kube-system")
}

/// As a node pool does it: the machine is gone as soon as the drain has ended.
fn replace_first(stage: &mut Stage, machines: &mut VecDeque<Node>, number: u8) -> Result<()> {
    let mut old = add_successor(stage, machines, number)?;
    stage
        .east
        .kubectl(&format!("drain {} --ignore-daemonsets --delete-emptydir-data --timeout=120s", old.plan.name))?;
    remove(stage, &mut old)?;
    has_voters(&stage.east, machines)
}

/// Regression: the placer started on the revoked node and got no certificate there, so the member never left.
fn revoke_first(stage: &mut Stage, machines: &mut VecDeque<Node>, number: u8) -> Result<()> {
    let mut old = add_successor(stage, machines, number)?;
    stage.east.install(&json!({"store": {"users": {"revokedNodes": [old.plan.name]}}}))?;
    has_voters(&stage.east, machines)?;
    remove(stage, &mut old)?;
    stage.east.install(&json!({"store": {"users": {"revokedNodes": []}}}))?;
    stage.east.wait_for_rollout("kube-system")
}

/// Adds a machine, and returns the oldest one.
fn add_successor(stage: &mut Stage, machines: &mut VecDeque<Node>, number: u8) -> Result<Node> {
    let new = add_machine(stage, number)?;
    stage.east.kubectl(&format!("wait node/{} --for=condition=Ready --timeout=3m", new.plan.name))?;
    machines.push_back(new);
    stage.east.wait_for_rollout("kube-system")?;
    machines.pop_front().context("there is a machine")
}

pub(super) fn remove(stage: &Stage, machine: &mut Node) -> Result<()> {
    lose(stage, machine)?;
    stage.east.kubectl(&format!("delete node {} --ignore-not-found", machine.plan.name))?;
    stage
        .east
        .kubectl(&format!("delete pods -A --force --field-selector=spec.nodeName={}", machine.plan.name))
        .map(drop)
}

fn goes_back_to_a_snapshot(stage: &Stage, machines: &VecDeque<Node>) -> Result<()> {
    let (admin, east, file) = (stage.administrator()?, &stage.east, stage.plan.dir.join("east.snapshot"));
    admin.causeway(&format!("kvstore snapshot save {} --context east", file.display()))?;
    kvstore(east, machines.front(), "set --key later --value lost")?;
    let restore = format!("kvstore snapshot restore {} --context east", file.display());
    let refusal = format!("{:?}", admin.causeway(&restore));
    ensure!(refusal.contains("nothing is changed: the store works"), "{refusal}");
    admin.causeway(&format!("{restore} --force"))?;
    has_voters(east, machines)?;
    ensure!(machines.iter().all(|it| kvstore(east, Some(it), "get later").is_err()), "a member has a later write");
    workload::try_new_pod(east, "restored")?;
    workload::remove(east, "restored")
}

/// Regression: the status was OK, and then no snapshot could be saved because no pod was ready.
fn outlives_its_files(stage: &Stage, machines: &VecDeque<Node>) -> Result<()> {
    let (admin, file) = (stage.administrator()?, stage.plan.dir.join("east.snapshot"));
    for (count, machine) in (1..).zip(machines) {
        machine.shell("rm -r /var/lib/causeway-store/data/*")?;
        wait_until("the status tells of it", SETTLE, || {
            let status = format!("{:?}", admin.causeway("status --context east"));
            let sign = if count == 1 { "has lost its files" } else { "pods are not ready" };
            ensure!(status.contains(sign), "{status}");
            Ok(())
        })?;
    }
    admin.causeway(&format!("kvstore snapshot save {} --context east", file.display()))?;
    admin.causeway(&format!("kvstore snapshot restore {} --context east --force", file.display()))?;
    has_voters(&stage.east, machines)
}

fn a_job_saves_one(east: &Cluster) -> Result<()> {
    east.install(
        &json!({"store": {"backups": {"volume": {"emptyDir": {"sizeLimit": "1Gi"}}, "schedule": "0 0 1 1 *"}}}),
    )?;
    east.kubectl("-n kube-system create job backup --from=cronjob/causeway-store-backup")?;
    east.kubectl("-n kube-system wait job/backup --for=condition=Complete --timeout=60s")?;
    let said = east.kubectl("-n kube-system logs job/backup")?;
    ensure!(said.contains("saved /var/backups/causeway/snapshot-"), "{said}");
    east.kubectl("-n kube-system delete job backup")?;
    east.install(&json!({"store": {"backups": null}}))
}
