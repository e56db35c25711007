//! What the doctor and the connectivity test say about faults of the encryption.

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testbed::wait_until;

use super::super::cluster::Cluster;
use super::super::peer::PORT;
use super::{CONVERGE, restart_with, wait_for_states};
use crate::traffic::drops::Reason;

const TESTS: &str = "connectivity test --test pod-to-pod-encryption --test node-to-node-encryption";

pub(super) fn faults(cluster: &mut Cluster) -> Result<()> {
    let node = cluster.mesh.node("east-2")?.clone();
    let (binary, socket) = (cluster.mesh.binaries.causeway.display(), node.socket.display());
    let words = [
        "env".to_owned(),
        format!("CAUSEWAY_SOCK={socket}"),
        binary.to_string(),
        "connectivity".into(),
        "serve".into(),
    ];
    cluster.mesh.spawn("echo", &node.netns, &node.log.with_file_name("echo.log"), &words)?;
    let says = |cluster: &Cluster, line: &str, part: &str| {
        wait_until(&format!("`{line}` says {part:?}"), CONVERGE, || {
            let text = cluster.causeway(line).unwrap_or_else(|error| error.to_string());
            ensure!(text.split_whitespace().collect::<Vec<_>>().join(" ").contains(part), "{text}");
            Ok(())
        })
    };
    says(cluster, TESTS, "All 1 tests")?;
    says(cluster, "encrypt status", "east/east-2 encrypted")?;

    let other = &cluster.nodes[1];
    let with_rule = |rule: &str, part| {
        other
            .run(&format!("nft 'table inet wall {{ chain in {{ type filter hook input priority 0; {rule}; }}; }}'"))?;
        says(cluster, "doctor", part)?;
        other.run("nft delete table inet wall").map(drop)
    };
    with_rule("udp dport 51871 drop", "UDP port 51871 is closed")?;
    with_rule("udp dport 51871 meta length > 1400 drop", "pods send packets of up to 1355 bytes, but only")?;

    // The first node learns a key that the second does not have, while the second keeps trying.
    let key = "cilium/state/nodes/v1/east/east-2";
    cluster.mesh.agents.get_mut("east-2").context("an agent")?.pause()?;
    let mut record: Value =
        serde_json::from_str(&cluster.mesh.stores["east"].etcdctl(&["get", "--print-value-only", key])?)?;
    record["WireguardPubKey"] = record["Annotations"]["causeway/wireguard-spare-key"].clone();
    cluster.mesh.stores["east"].etcdctl(&["put", key, &record.to_string()])?;
    let ping = ["ping", "-i", "0.2", &cluster.client.ip(false).to_string()].map(str::to_owned);
    let netns = cluster.far.netns.clone();
    cluster.mesh.spawn("ping", &netns, &node.log.with_file_name("ping.log"), &ping)?;
    says(cluster, "doctor", "arrive here, but not with the key")?;

    cluster.capture.end()?;
    let agent = cluster.mesh.agents.get_mut("east-2").context("an agent")?;
    let words = agent.command_line().iter().filter(|word| *word != "--enable-wireguard").cloned().collect();
    agent.kill()?;
    cluster.mesh.restart_agent_as("east-2", words)?;
    wait_for_states(&cluster.mesh, &["east-1"], &["blocked"])?;
    cluster.client.is_dropped(cluster.far.at(false, PORT), Reason::Unencrypted)?;
    restart_with(&mut cluster.mesh, "east-1", &["--encryption-clear-clusters=east".to_owned()])?;
    wait_for_states(&cluster.mesh, &["east-1"], &["clear"])?;
    says(cluster, TESTS, "packets left in the clear")
}
