//! Tests every list command in every output format, on a running mesh.

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testbed::demo::Demo;

/// List commands, each with a column heading and a word that the output must contain.
const LISTS: [(&str, &str, &str); 24] = [
    ("endpoint list", "IDENTITY", "app=client"),
    ("identity list", "LABELS", "reserved:host"),
    ("ip list", "IDENTITY", "10.1.1.1/32"),
    ("node list", "Endpoint CIDR", "west/west-1"),
    ("service list", "Frontend", "10.101.0.10:80/TCP"),
    ("service get 10.101.0.10:80", "Frontend", "10.101.0.10:80/TCP"),
    ("ip get 10.1.1.1", "IDENTITY", "10.1.1.1/32"),
    ("identity get --label reserved:host", "LABELS", "reserved:host"),
    ("bpf ipcache get 10.1.1.1", "TUNNELENDPOINT", "10.1.1.1/32"),
    ("bpf policy get --all", "PORT/PROTO", "ingress"),
    ("bpf ipcache match 10.1.1.1/32", "TUNNELENDPOINT", "10.1.1.1/32"),
    ("policy get", "SUBJECT", ""),
    ("policy selectors", "IDENTITIES", ""),
    ("fqdn cache list", "EXPIRATION TIME", ""),
    ("bpf ipcache list", "TUNNELENDPOINT", "10.1.1.1/32"),
    ("bpf policy list", "PORT/PROTO", "ingress"),
    ("bpf lb list", "BACKEND ADDRESS", "10.101.0.10:80/TCP"),
    ("bpf ct list global", "EXPIRES", ""),
    ("bpf metrics list", "REASON", ""),
    ("bpf endpoint list", "ENDPOINT", ""),
    ("statedb", "REVISION", "ipcache"),
    ("statedb show nodes", "Source", "west/west-2"),
    ("statedb show remote-clusters", "READY", "west"),
    ("statedb show identities", "LABELS", "policy.cluster=west"),
];

/// Runs all list commands.
pub(crate) fn every_list_prints(demo: &Demo) -> Result<()> {
    let node = demo.node_of("client-a")?;
    for (command, heading, word) in LISTS {
        let words: Vec<&str> = command.split(' ').collect();
        let table = demo.mesh.causeway(node, &words)?;
        ensure!(table.contains(heading) && table.contains(word), "`{command}` lacks {heading:?} or {word:?}:\n{table}");
        let json = demo.mesh.causeway(node, &[&words[..], &["-o", "json"]].concat())?;
        let rows: Value = serde_json::from_str(&json).with_context(|| format!("`{command} -o json`"))?;
        ensure!(rows.is_array(), "`{command} -o json` is no list: {json}");
        let yaml = demo.mesh.causeway(node, &[&words[..], &["-o", "yaml"]].concat())?;
        ensure!(!yaml.trim().is_empty(), "`{command} -o yaml` prints nothing");
    }
    let status = demo.mesh.causeway(node, &["status"])?;
    ensure!(status.contains("1/1 remote clusters ready") && status.contains("KVStore:       Ok"), "{status}");
    ensure!(demo.mesh.causeway(node, &["status", "--brief"])? == "OK\n", "status --brief");
    let mesh = demo.mesh.causeway(node, &["clustermesh", "status"])?;
    ensure!(mesh.contains("west: ready"), "{mesh}");
    let name = demo.mesh.causeway(node, &["config", "get", "ClusterName"])?;
    ensure!(name == "east\n", "config get: {name}");
    let options = demo.mesh.causeway(node, &["config"])?;
    ensure!(options.contains("ipv4-node") && options.contains("tunnel-port"), "{options}");
    let versions = demo.mesh.causeway(node, &["version", "-o", "jsonpath={.Client.Version} {.Daemon.Version}"])?;
    ensure!(versions.split_whitespace().count() == 2, "{versions}");
    let states = demo.mesh.causeway(node, &["endpoint", "list", "-o", "jsonpath={[*].status.state}"])?;
    ensure!(states.contains("ready"), "{states}");
    let one = demo.mesh.causeway(node, &["endpoint", "get", "pod-name:demo:client-a", "-o", "json"])?;
    let one: Value = serde_json::from_str(&one)?;
    ensure!(one["status"]["state"] == "ready", "{one:#}");
    kvstore(demo)?;
    metrics(demo)?;
    refusals(demo)
}

fn kvstore(demo: &Demo) -> Result<()> {
    let node = demo.node_of("client-a")?;
    let store = format!("--kvstore-opt=etcd.address={}", demo.mesh.stores["east"].endpoint);
    let run = |words: &[&str]| demo.mesh.causeway(node, &[&["kvstore", &store], words].concat());
    run(&["set", "--key", "causeway-test/a", "--value", "1"])?;
    run(&["set", "--key", "causeway-test/b", "--value", "2"])?;
    ensure!(run(&["get", "causeway-test/a"])? == "causeway-test/a => 1\n");
    ensure!(run(&["get", "--recursive", "causeway-test/"])?.lines().count() == 2);
    ensure!(run(&["delete", "--recursive", "causeway-test/"])? == "2 keys deleted\n");
    let config = run(&["get", "cilium/cluster-config/east"])?;
    let expected = r#"{"id":1,"capabilities":{"maxConnectedClusters":255,"serviceExportsEnabled":false}}"#;
    ensure!(config.contains(expected), "{config}");
    ensure!(
        run(&["get", "cilium/.heartbeat"])?.contains("cilium/.heartbeat => 20"),
        "the operator's heartbeat is there"
    );
    Ok(())
}

/// Metrics must have Cilium's names.
fn metrics(demo: &Demo) -> Result<()> {
    let netns = &demo.node_of("client-a")?.netns;
    let get = "exec 3<>/dev/tcp/127.0.0.1/9962; printf 'GET /metrics HTTP/1.0\\r\\n\\r\\n' >&3; cat <&3";
    let text = testbed::run(netns, &["bash", "-c", get])?;
    ensure!(text.contains("cilium_forward_count_total{direction=\"EGRESS\"}"), "{text}");
    ensure!(text.contains("cilium_drop_count_total{direction=\"INGRESS\",reason=\"Policy denied\"}"), "{text}");
    Ok(())
}

/// Invalid input must cause an error that explains what to do.
fn refusals(demo: &Demo) -> Result<()> {
    let node = demo.node_of("client-a")?;
    for (command, expected) in [
        ("endpoint get 65000", "there is no endpoint 65000"),
        ("endpoint get frob:1", "is none of cilium-local, container-id"),
        ("identity get 1999999", "there is no identity 1999999"),
        ("statedb show frob", "there is no table \"frob\"; there are"),
        ("bpf ipcache list --bpf-root /sys/fs/bpf/nowhere", "--bpf-root chooses another place"),
        ("status --socket-path /nowhere.sock", "is it running?"),
        ("kvstore --kvstore-opt etcd.frob=1 get x", "etcd.frob"),
        ("post-uninstall-cleanup --force", "stop it first"),
    ] {
        let words: Vec<&str> = command.split(' ').collect();
        let answer = demo.mesh.causeway(node, &words);
        let error = answer.err().with_context(|| format!("`{command}` succeeds"))?.to_string();
        ensure!(error.contains(expected) && !error.contains("panicked"), "`{command}`: {error}");
    }
    Ok(())
}
