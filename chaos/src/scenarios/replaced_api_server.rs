//! Replaces the other cluster's API server by another process at its address. The effect is read in our own API server, where
//! our mirror writes what it accepts.

pub(crate) mod balanced;
pub(crate) mod lying;
pub(crate) mod renumbered;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use crate::run::Run;

/// Whose API server is replaced.
const CLUSTER: &str = "west";
/// Whose mirror reads it.
const READER: &str = "east";
/// How long a mirror may take to read a store, or to accept one that it did not know.
const WITHIN: Duration = Duration::from_secs(60);

/// Keys and values.
type Keys = BTreeMap<String, String>;

/// Runs `act` without the API server, with its command line. Then starts it again, also after a failure, and waits until
/// everything is mirrored that was before.
fn without_api_server(run: &mut Run, act: impl FnOnce(&mut Run, &[String]) -> Result<()>) -> Result<()> {
    let before = mirrored(run)?;
    let server = run.demo.mesh.api_servers.get_mut(CLUSTER);
    let server = server.context("this mesh has none: `cargo xtask demo --keep --clusters 3`")?;
    let words = server.command_line().to_vec();
    server.kill()?;
    let done = act(run, &words);
    for mut other in std::mem::take(&mut run.demo.mesh.stand_ins).into_values() {
        other.kill()?;
    }
    run.demo.mesh.restart(|parts| parts.api_servers.get_mut(CLUSTER))?;
    done?;
    testbed::wait_until("everything is mirrored again", WITHIN, || {
        let now = mirrored(run)?;
        let missing = before.keys().find(|key| !now.contains_key(*key));
        ensure!(missing.is_none(), "{missing:?} is not");
        Ok(())
    })?;
    run.repaired(format!("the API server of {CLUSTER} is back"));
    Ok(())
}

/// Starts a process beside the one that it stands in for.
fn stand_in(run: &mut Run, name: &str, words: &[String]) -> Result<()> {
    let netns = run.demo.mesh.cluster(CLUSTER)?.store_netns.clone();
    let log = run.demo.mesh.plan.dir.join(CLUSTER).join(format!("{name}.log"));
    let process = run.demo.mesh.spawn(name, &netns, &log, words)?;
    run.demo.mesh.stand_ins.insert(name.to_owned(), process);
    run.demo.mesh.save()
}

/// Serves these keys in the place of the API server with this command line, from a store that everybody may write to.
fn serve(run: &mut Run, words: &[String], keys: &Keys) -> Result<()> {
    let dir = run.demo.mesh.plan.dir.join(CLUSTER).join("stand-in");
    if dir.exists() {
        std::fs::remove_dir_all(&dir).context("remove the data of the last one")?;
    }
    let kept = ["--listen-client-urls=", "--cert-file=", "--key-file=", "--trusted-ca-file="];
    let mut serve: Vec<String> = [&words[0], "kvstore", "serve"].map(str::to_owned).into();
    serve.push(format!("--data-dir={}", dir.display()));
    serve.extend(words.iter().filter(|word| kept.iter().any(|flag| word.starts_with(flag))).cloned());
    stand_in(run, "stand-in", &serve)?;
    testbed::wait_until("it answers", WITHIN, || {
        run.demo.mesh.api_server_etcdctl(CLUSTER, &["get", "none"]).map(drop)
    })?;
    // Readers wait for the configuration: it comes last.
    let (config, rest): (Vec<_>, Vec<_>) = keys.iter().partition(|(key, _)| key.starts_with("cilium/cluster-config/"));
    rest.into_iter().chain(config).try_for_each(|(key, value)| put(run, key, value))
}

fn put(run: &Run, key: &str, value: &str) -> Result<()> {
    run.demo.mesh.api_server_etcdctl(CLUSTER, &["put", key, value]).map(drop)
}

/// What the API server exports of its own cluster.
fn exported(run: &Run) -> Result<Keys> {
    let own = [format!("cilium/cluster-config/{CLUSTER}"), format!("cilium/synced/{CLUSTER}/")];
    let is_own = |key: &String| {
        own.iter().any(|prefix| key.starts_with(prefix))
            || key.starts_with("cilium/state/")
            || key == "cilium/.heartbeat"
    };
    let all = list(run, CLUSTER, "cilium/")?;
    Ok(all.into_iter().filter(|(key, _)| is_own(key)).map(|(key, (value, _))| (key, value)).collect())
}

/// The status of the reader's mirror: the clusters that it reads.
///
/// # Errors
///
/// The same while it lacks one.
fn mirror_status(run: &Run) -> Result<String> {
    let netns = &run.demo.mesh.cluster(READER)?.store_netns;
    let causeway = run.demo.mesh.binaries.causeway.display().to_string();
    testbed::run(netns, &[&causeway, "clustermesh-apiserver", "kvstoremesh-dbg", "status", "--host=127.0.0.1:9889"])
}

/// What the reader's mirror has written of the cluster: keys, and the revision of each.
fn mirrored(run: &Run) -> Result<BTreeMap<String, u64>> {
    let all = list(run, READER, "cilium/cache/")?.into_iter();
    let of_it = all.filter(|(key, _)| key.contains(&format!("/{CLUSTER}/")));
    Ok(of_it.map(|(key, (_, revision))| (key, revision)).collect())
}

/// Keys of an API server, their values and the revisions of those.
fn list(run: &Run, cluster: &str, prefix: &str) -> Result<BTreeMap<String, (String, u64)>> {
    let text = run.demo.mesh.api_server_etcdctl(cluster, &["get", "--prefix", prefix, "--write-out=json"])?;
    let answer: Value = serde_json::from_str(&text).context("understand etcdctl")?;
    let read = |kv: &Value| {
        let text = |field: &str| {
            let bytes = STANDARD.decode(kv[field].as_str().unwrap_or_default()).context("etcdctl prints base64")?;
            // Slices are compressed, and nobody looks at them here.
            Ok::<_, anyhow::Error>(String::from_utf8_lossy(&bytes).into_owned())
        };
        Ok((text("key")?, (text("value")?, kv["mod_revision"].as_u64().context("a key has a revision")?)))
    };
    answer["kvs"].as_array().into_iter().flatten().map(read).collect()
}
