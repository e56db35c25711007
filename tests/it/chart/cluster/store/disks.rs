//! The record or a disk is lost or old, and the store goes on from the latest data. Each machine has a voter before and after.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use testbed::wait_until;

use super::pod::{Machine, Pod};
use super::users::{WRITE, is_denied};
use super::{CORE, Cluster, NODES, RECORD, SETTLE, empty_the_record, has_voters, members};

/// Regression: the member that had been off founded the store. Returns the new placer.
pub(super) fn a_reinstall_takes_the_latest_disk(
    cluster: &Cluster,
    all: [&Machine; 3],
    pods: &mut [Vec<Pod>],
    placer: Pod,
) -> Result<Pod> {
    let [_, b, c] = all;
    pods[0].clear();
    wait_until("two take a write", SETTLE, || b.kvstore("set --key latest --value kept"))?;
    drop(placer);
    pods.iter_mut().for_each(Vec::clear);
    empty_the_record(cluster)?;
    for (pod, machine) in pods.iter_mut().zip(all) {
        *pod = machine.start_store()?;
    }
    let placer = c.start_placer()?;
    has_voters(cluster, &all)?;
    all.iter().try_for_each(|machine| machine.kvstore("get latest").map(drop))?;
    Ok(placer)
}

/// Regression: each pod said that its data was gone, and an empty store began. `before` is the annotation from before a founding.
pub(super) fn an_older_record_loses_nothing(cluster: &Cluster, all: [&Machine; 3], before: &str) -> Result<()> {
    let path = format!("{CORE}/{RECORD}");
    let mut record = cluster.api.get(&path)?;
    record["metadata"]["annotations"]["causeway/members"] = before.into();
    cluster.api.request("PUT", &path, Some(&record.to_string()))?;
    let before: serde_json::Value = serde_json::from_str(before)?;
    wait_until("all members are new", SETTLE, || {
        let now = members(cluster)?;
        ensure!(all.iter().all(|it| now[it.name]["id"] != before[it.name]["id"]), "{now}");
        Ok(())
    })?;
    has_voters(cluster, &all).map(drop)
}

/// Regressions: a copy of a peer's data was taken for a restored snapshot, and the store went back to it. A damaged member was never replaced.
pub(super) fn unusable_data_is_replaced(cluster: &Cluster, all: [&Machine; 3], pods: &mut [Vec<Pod>]) -> Result<()> {
    let [a, b, _] = all;
    let (data, peers_data) = (a.data(), b.data());
    let (data, peers_data) = (data.display(), peers_data.display());
    let copy = format!("rm -r {data}; cp -a {peers_data} {data}");
    let damage = format!("for segment in {data}/wal/*; do echo damage | dd of=$segment conv=notrunc; done");
    for (key, mishap) in [("after-a-copy", copy), ("after-damage", damage)] {
        let before = members(cluster)?;
        pods[0].clear();
        testbed::run(a.netns, &["sh", "-ec", &mishap])?;
        wait_until("two take a write", SETTLE, || b.kvstore(&format!("set --key {key} --value kept")))?;
        pods[0] = a.start_store()?;
        wait_until("the member is replaced", SETTLE, || {
            ensure!(members(cluster)?[a.name]["id"] != before[a.name]["id"]);
            Ok(())
        })?;
        ensure!(has_voters(cluster, &all)?[b.name] == before[b.name], "a healthy member is replaced");
        a.kvstore(&format!("get {key}"))?;
    }
    Ok(())
}

/// Regression: it served alone, and the placer dropped the two that had the later writes. `image` is of the second machine as the only voter.
pub(super) fn a_disk_from_when_it_was_alone_waits(
    cluster: &Cluster,
    all: [&Machine; 3],
    pods: &mut [Vec<Pod>],
    image: &Path,
) -> Result<()> {
    let [a, b, c] = all;
    a.kvstore("set --key after-the-image --value kept")?;
    pods.iter_mut().for_each(Vec::clear);
    std::fs::remove_dir_all(b.data())?;
    std::fs::rename(image, b.data())?;
    pods[1] = b.start_store()?;
    wait_until("its pod reports the disk", SETTLE, || {
        let now = members(cluster)?;
        ensure!(now[b.name]["disk"].is_object() && [a, c].iter().all(|it| now[it.name]["role"] == "voter"), "{now}");
        Ok(())
    })?;
    (pods[0], pods[2]) = (a.start_store()?, c.start_store()?);
    has_voters(cluster, &all)?;
    b.kvstore("get after-the-image").map(drop)
}

/// Regression: the members agreed with each other, and nothing told of the lost writes, least of all after new ones. Returns the new placer.
pub(super) fn older_copies_of_all_disks_are_told(
    cluster: &Cluster,
    all: [&Machine; 3],
    pods: &mut [Vec<Pod>],
    placer: Pod,
) -> Result<Pod> {
    let [a, _, c] = all;
    let note = |object: &str, name: &str| {
        anyhow::Ok(cluster.api.get(&format!("{CORE}/{object}"))?["metadata"]["annotations"][name].take())
    };
    let position = || note("configmaps/causeway-store-position", "causeway/position");
    let mut restart_after = |script: &str| {
        pods.iter_mut().for_each(Vec::clear);
        for (pod, machine) in pods.iter_mut().zip(all) {
            testbed::run(machine.netns, &["sh", "-ec", script, &machine.data().to_string_lossy()])?;
            *pod = machine.start_store()?;
        }
        anyhow::Ok(())
    };
    drop(placer);
    restart_after("cp -a $0 $0.copy")?;
    wait_until("the store takes a write", SETTLE, || a.kvstore("set --key after-the-copies --value lost"))?;
    let before = position()?;
    let placer = c.start_placer()?;
    wait_until("the placer notes the revision", SETTLE, || {
        ensure!(position()? != before);
        Ok(())
    })?;
    drop(placer);
    restart_after("rm -r $0; mv $0.copy $0")?;
    for _ in 0..3 {
        wait_until("new writes raise the revision", SETTLE, || a.kvstore("set --key after-the-return --value kept"))?;
    }
    let placer = c.start_placer()?;
    wait_until("the loss is told", SETTLE, || {
        let loss = note(RECORD, "causeway/loss")?;
        ensure!(
            loss.as_str().is_some_and(|loss| loss.contains("the store had gone back to before revision")),
            "{loss}"
        );
        Ok(())
    })?;
    has_voters(cluster, &all).map(|_| placer)
}

/// Regressions: the disks were passed over without a word, and any certificate could write until there were users. The store is empty
/// afterwards.
pub(super) fn a_reinstall_on_new_nodes_is_told(
    cluster: &Cluster,
    all: [&Machine; 3],
    pods: &mut [Vec<Pod>],
    placer: Pod,
) -> Result<()> {
    drop(placer);
    pods.iter_mut().for_each(Vec::clear);
    empty_the_record(cluster)?;
    let path = format!("{CORE}/{RECORD}");
    let mut record = cluster.api.get(&path)?;
    record["metadata"]["annotations"].as_object_mut().map(|notes| notes.remove("causeway/loss"));
    cluster.api.request("PUT", &path, Some(&record.to_string()))?;
    let founder = all[0];
    std::fs::remove_dir_all(founder.data())?;
    for (pod, machine) in pods.iter_mut().zip(all) {
        cluster.api.delete(&format!("{NODES}/{}", machine.name))?;
        cluster.node(machine.name, &machine.address.to_string())?;
        std::fs::write(machine.data().with_extension("instance"), "of-an-earlier-record/1")?;
        *pod = machine.start_store()?;
        // The container that adds the users.
        pod.pop();
    }
    let _placer = all[2].start_placer()?;
    wait_until("root reaches the empty store", SETTLE, || founder.kvstore("set --key by-root --value x"))?;
    is_denied(founder.kvstore_as("passing", WRITE)).context("with the certificate of a deleted Node")?;
    for (pod, machine) in pods.iter_mut().zip(all) {
        pod.push(machine.start_container(1)?);
    }
    wait_until("the empty start is told", SETTLE, || {
        let loss = cluster.api.get(&path)?["metadata"]["annotations"]["causeway/loss"].take();
        ensure!(loss.as_str().is_some_and(|loss| loss.contains("no Node had the label")), "{loss}");
        let now = members(cluster)?;
        ensure!(all.iter().all(|it| now[it.name]["role"] == "voter"), "{now}");
        Ok(())
    })
}
