//! A cluster that changes its number while it is followed, and with it every identity.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{CLUSTER, Keys, READER, WITHIN, exported, mirror_status, put, serve, without_api_server};
use crate::checks::Affected;
use crate::run::Run;

/// A number that nobody has.
const FREE: u64 = 9;
/// Packets of before the healing may still be lost.
const GRACE: Duration = Duration::from_secs(2);

/// First to ours, which is refused; then to a free one. Its nodes go on as before, so its packets mean nobody meanwhile.
pub(crate) fn live(run: &mut Run) -> Result<()> {
    let (keys, rows) = (exported(run)?, run.maps()?);
    let (own, old) = (u64::from(run.demo.mesh.cluster(READER)?.id), u64::from(run.demo.mesh.cluster(CLUSTER)?.id));
    let config = format!("cilium/cluster-config/{CLUSTER}");
    without_api_server(run, |run, words| {
        serve(run, words, &keys)?;
        run.inject(format!("{CLUSTER} changes its id to {own}, which is ours"));
        put(run, &config, &renumbered(&config, &keys[&config], old, own)?.1)?;
        let refusal = format!("clusterID {own} is assigned to the local cluster");
        let said = testbed::wait_until("the mirror refuses it", WITHIN, || {
            let status = mirror_status(run).unwrap_or_else(|error| format!("{error:#}"));
            let line = status.lines().find(|line| line.contains(&refusal));
            line.map(|line| line.trim().to_owned()).with_context(|| format!("it does not say so: {status}"))
        })?;
        run.log_status(format!("the mirror of {READER}: {said}"));
        run.evidence("it was refused");
        run.passed("the entries of the refused cluster are kept", run.maps_are_as(&rows)?);

        run.expect_loss(Affected::CrossCluster);
        run.inject(format!("{CLUSTER} changes its id to {FREE}, in all its keys"));
        let new: Keys = keys.iter().map(|(key, value)| renumbered(key, value, old, FREE)).collect::<Result<_>>()?;
        put(run, &config, &new[&config])?;
        for key in keys.keys().filter(|key| !new.contains_key(*key)) {
            run.demo.mesh.api_server_etcdctl(CLUSTER, &["del", key])?;
        }
        for (key, value) in new.iter().filter(|(key, value)| keys.get(*key) != Some(value)) {
            put(run, key, value)?;
        }
        let echo = run.demo.pod("echo-w")?.ipv4.to_string();
        for node in ["east-1", "east-2"] {
            let node = run.node(node)?;
            testbed::wait_until(&format!("{} knows its new identities", node.name), WITHIN, || {
                let rows = testbed::demo::dump::rows(&run.demo.mesh, &node, "ipcache")?;
                let of = |row: &String| row.split(' ').nth(1)?.parse::<u64>().ok().map(|identity| identity >> 16);
                let found = rows.iter().find(|row| row.starts_with(&echo)).and_then(of);
                ensure!(found == Some(FREE), "{echo} is of cluster {found:?}");
                let stale = rows.iter().find(|row| of(row) == Some(old));
                ensure!(stale.is_none(), "there is still {stale:?}");
                Ok(())
            })?;
        }
        run.evidence(format!("in both kernels of {READER} its pods have identities of cluster {FREE}, and no other"));
        Ok(())
    })?;
    run.converge("its old id is in use again")?;
    run.end_expected_loss(GRACE);
    Ok(())
}

/// A key and its value in the same cluster of another number.
fn renumbered(key: &str, value: &str, old: u64, new: u64) -> Result<(String, String)> {
    let identity = |number: u64| if number >> 16 == old { new << 16 | number & 0xffff } else { number };
    if let Some(number) = key.strip_prefix("cilium/state/identities/v1/id/") {
        let number = identity(number.parse().context("an identity is a number")?);
        return Ok((format!("cilium/state/identities/v1/id/{number}"), value.to_owned()));
    }
    let Ok(mut object) = serde_json::from_str::<Value>(value) else { return Ok((key.to_owned(), value.to_owned())) };
    for field in ["id", "ClusterID", "clusterID"] {
        if object[field] == json!(old) {
            object[field] = json!(new);
        }
    }
    if let Some(number) = object["ID"].as_u64() {
        object["ID"] = json!(identity(number));
    }
    Ok((key.to_owned(), object.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_of_others_stay() {
        for (key, value, expected) in [
            (
                "cilium/state/ip/v1/default/10.2.1.2",
                r#"{"ID":131073,"IP":"10.2.1.2"}"#,
                r#"{"ID":589825,"IP":"10.2.1.2"}"#,
            ),
            ("cilium/state/ip/v1/default/10.2.1.1", r#"{"ID":6}"#, r#"{"ID":6}"#),
            ("cilium/state/nodes/v1/west/a", r#"{"ClusterID":2}"#, r#"{"ClusterID":9}"#),
            ("cilium/.heartbeat", "2026", "2026"),
        ] {
            assert_eq!(renumbered(key, value, 2, 9).unwrap(), (key.to_owned(), expected.to_owned()));
        }
        let identity = renumbered("cilium/state/identities/v1/id/131073", "k8s:app=a;", 2, 9).unwrap();
        assert_eq!(identity, ("cilium/state/identities/v1/id/589825".to_owned(), "k8s:app=a;".to_owned()));
    }
}
