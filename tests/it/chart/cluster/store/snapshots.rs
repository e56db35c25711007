//! Backups of the chart's store, and the two ways in which one comes back.

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::pod::{Machine, Pod};
use super::{CORE, Cluster, has_voters, members};

const DATA: &str = "/var/lib/causeway-store/data";

/// `pods` are those of the machines, which have a voter each.
pub(super) fn a_restore_leaves_one_store(cluster: &Cluster, all: [&Machine; 3], pods: &mut [Vec<Pod>]) -> Result<()> {
    let [a, b, c] = all;
    a.kvstore("set --key causeway/v1/east/nodes/east-1 --value {}")?;
    let snapshot = back_up(cluster, a)?;
    let is_restored = |before: Value| {
        testbed::wait_until("all members are new", super::SETTLE, || {
            let now = members(cluster)?;
            ensure!(all.iter().all(|it| now[it.name]["id"] != before[it.name]["id"]), "{now}");
            Ok(())
        })?;
        has_voters(cluster, &all)?;
        ensure!(all.iter().all(|it| it.kvstore("get later").is_err()), "a member has a later write");
        Ok(())
    };

    a.kvstore("set --key later --value lost")?;
    let (before, bytes) = (members(cluster)?, std::fs::metadata(&snapshot)?.len());
    let restore = |bytes| b.in_store_pod("restore-store", &format!("--data-dir={DATA} --bytes={bytes} <{snapshot}"));
    let refusal = restore(bytes / 2).err().context("half a snapshot is restored")?;
    ensure!(format!("{refusal:#}").contains("nothing is changed") && members(cluster)? == before, "{refusal:#}");
    let in_west = format!("--data-dir={DATA} --bytes={bytes} --cluster-name=west <{snapshot}");
    let refusal = b.in_store_pod("restore-store", &in_west).err().context("that of another cluster is restored")?;
    ensure!(format!("{refusal:#}").contains("is of cluster east") && members(cluster)? == before, "{refusal:#}");
    // Regression: a node that had just been revoked got into the restored store.
    let revoke = |names: Option<&str>| {
        let path = format!("{CORE}/configmaps/causeway-store-users");
        let mut list = cluster.api.get(&path)?;
        let data = list["data"].as_object_mut().context("the ConfigMap has data")?;
        data.remove("revoked-users");
        data.extend(names.map(|names| ("revoked-users".to_owned(), names.into())));
        cluster.api.request("PUT", &path, Some(&list.to_string()))
    };
    revoke(Some("k8s-node:gone"))?;
    std::thread::scope(|scope| {
        let told = scope.spawn(|| {
            let waited = b.wait_for_log("has not told this pod yet that k8s-node:gone is revoked");
            std::fs::write(b.data().with_file_name("server/ca.revoked"), "k8s-node:gone")?;
            waited
        });
        restore(bytes)?;
        told.join().expect("it does not panic")
    })?;
    // Helm would not take the key back from another writer.
    revoke(None)?;
    is_restored(before).context("in the pod")?;

    // Regression: the restored member was a second store behind the same addresses. On a new disk, the snapshot was set aside.
    a.kvstore("set --key later --value lost")?;
    let before = members(cluster)?;
    pods[2].clear();
    std::fs::remove_dir_all(c.data())?;
    std::fs::remove_file(c.data().with_extension("instance"))?;
    c.causeway(&format!("kvstore snapshot restore {snapshot} --data-dir={DATA}"))?;
    // Regression: the users of Nodes that had been deleted since could write until the second container removed them.
    pods[2] = vec![c.start_container(0)?];
    let users = testbed::wait_until("the restored member serves root", super::SETTLE, || c.kvstore("user list"))?;
    ensure!(users.trim() == "root", "it has the snapshot's users: {users}");
    pods[2].push(c.start_container(1)?);
    is_restored(before).context("by hand")
}

/// Runs the container of the CronJob twice, and returns the path of the one snapshot that it keeps.
fn back_up(cluster: &Cluster, machine: &Machine) -> Result<String> {
    let values = "store.backups.keep=1,store.backups.volume.persistentVolumeClaim.claimName=backups";
    cluster.install(&format!("{},{values}", super::users::PER_NODE))?;
    let job = cluster.api.get("/apis/batch/v1/namespaces/kube-system/cronjobs/causeway-store-backup")?;
    let container = &job["spec"]["jobTemplate"]["spec"]["template"]["spec"]["containers"][0];
    let words = [&container["command"], &container["args"]].into_iter().filter_map(Value::as_array).flatten();
    let line = Vec::from_iter(words.filter_map(Value::as_str).skip(1)).join(" ");
    let folder = machine.data().with_file_name("backups");
    for _ in 0..2 {
        machine.causeway(&line.replace("/var/backups/causeway", &folder.to_string_lossy()))?;
    }
    let kept = folder.read_dir()?.collect::<Result<Vec<_>, _>>()?;
    let [only] = &kept[..] else { anyhow::bail!("{} snapshots are kept", kept.len()) };
    Ok(only.path().display().to_string())
}
