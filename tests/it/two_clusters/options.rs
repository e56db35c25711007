//! The options that all nodes must share.

use anyhow::{Result, ensure};

use crate::hosts::Hosts;
use crate::hosts::steps::says;

const OPTIONS: &str = "enable-wireguard: true\\ntunnel-port: 4789\\n";
const AGENT: &str = "/etc/causeway/agent.yaml";

/// Regression: a host that joined later was in the clear, and clusters with and without WireGuard were meshed.
pub(super) fn what_nodes_must_share_is_passed_on_and_compared(hosts: &Hosts) -> Result<()> {
    let (a1, a2, b1) = (hosts.host("a1")?, hosts.host("a2")?, hosts.host("b1")?);
    let kept = "causeway kvstore get causeway/v1/alpha/options";
    a2.run("causeway leave --force")?;
    a1.run(&format!("cp {AGENT} /run/agent.yaml; printf '{OPTIONS}' >>{AGENT}; systemctl restart causeway-agent"))?;
    says(a1, kept, |options| options.contains("enable-wireguard=true tunnel-port=4789"))?;

    super::add_a_host(hosts)?;
    says(a2, "causeway encrypt status", |status| status.contains("encrypted"))?;
    ensure!(a2.run("causeway config get tunnel-port")?.trim() == "4789");

    let conflict = "this node uses no encryption, but alpha/a1 uses WireGuard";
    says(b1, "causeway status --verbose || true", |status| status.contains(conflict))?;
    a1.run("causeway clustermesh invite --to beta >/mnt/unlike")?;
    let refusal = b1.fails("causeway clustermesh join /mnt/unlike")?;
    ensure!(refusal.contains("beta uses no encryption, but alpha uses WireGuard"), "{refusal}");

    a2.run("causeway leave --force")?;
    a1.run(&format!("cp /run/agent.yaml {AGENT}; systemctl restart causeway-agent"))?;
    says(a1, kept, |options| !options.contains("enable-wireguard"))?;
    super::add_a_host(hosts)
}
