//! The options that all nodes must share.

use anyhow::{Result, ensure};
use testbed::wait_until;

use crate::hosts::steps::says;
use crate::hosts::{Host, Hosts, WITHIN};

const OPTIONS: &str = "enable-wireguard: true\\ntunnel-port: 4789\\n";
const AGENT: &str = "/etc/causeway/agent.yaml";
const CLUSTER: &str = "/etc/causeway/cluster.yaml";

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

    a_joined_host_closes_the_pool(a1, a2)?;

    // Regression: while the nodes differed in one option, no other was passed on.
    let strict = "enable-encryption-strict-mode-ingress";
    a2.run(&format!("echo 'encryption-clear-addresses: 192.0.2.7/32' >>{CLUSTER}"))?;
    for (host, file) in [(a2, CLUSTER), (a1, AGENT)] {
        host.run(&format!("echo '{strict}: true' >>{file}; systemctl restart causeway-agent"))?;
    }
    says(a1, kept, |options| options.contains(strict) && !options.contains("192.0.2.7"))?;

    let conflict = "this node uses no encryption, but alpha/a1 uses WireGuard";
    says(b1, "causeway status --verbose || true", |status| status.contains(conflict))?;
    a1.run("causeway clustermesh invite --to beta >/mnt/unlike")?;
    let refusal = b1.fails("causeway clustermesh join /mnt/unlike")?;
    ensure!(refusal.contains("beta uses no encryption, but alpha uses WireGuard"), "{refusal}");
    a1.run("causeway clustermesh access beta >/mnt/unlike")?;
    let refusal = b1.fails("causeway clustermesh connect /mnt/unlike")?;
    ensure!(refusal.contains("beta uses no encryption, but alpha uses WireGuard"), "{refusal}");

    a2.run("causeway leave --force")?;
    // Regression: the join server went on with what the file had said at its start.
    a1.run(&format!("echo 'enable-wireguard: true' >>{CLUSTER}; systemctl restart causeway-join"))?;
    says(a1, "ss -Hltnp", |sockets| sockets.contains(":2381 "))?;
    a1.run(&format!(
        "sed -i /^enable-wireguard/d {CLUSTER}; cp /run/agent.yaml {AGENT}; systemctl restart causeway-agent"
    ))?;
    says(a1, kept, |options| !options.contains("enable-wireguard"))?;
    super::add_a_host(hosts)?;
    ensure!(a2.run("causeway config get enable-wireguard")?.trim() == "false", "a new host encrypts alone");
    Ok(())
}

/// Regression: only servers knew the pool, so other hosts sent to the pods of unknown nodes in the clear.
fn a_joined_host_closes_the_pool(server: &Host, joined: &Host) -> Result<()> {
    let pool = server.run("causeway config get cluster-pool-ipv4-cidr")?;
    let unknown = pool.trim().replace(".0.0/16", ".200.9");
    let is_held_back = || {
        let counters = format!("ip daddr {unknown} counter; ip daddr 198.51.100.9 counter;");
        let chain = format!("chain first {{ type filter hook prerouting priority -300; {counters} }};");
        server.run(&format!("nft 'table ip heard {{ {chain} }}'"))?;
        for to in [&unknown, "198.51.100.9"] {
            let send = format!("bash -c 'echo >/dev/udp/{to}/9' || true");
            joined.run(&format!("ip route add {to} via 192.168.50.31; {send}; ip route del {to}"))?;
        }
        let heard = server.run("nft list table ip heard; nft delete table ip heard")?;
        ensure!(heard.contains(&format!("{unknown} counter packets 0")), "it has left in the clear: {heard}");
        ensure!(heard.contains("198.51.100.9 counter packets 1"), "the control has not arrived: {heard}");
        Ok(())
    };
    wait_until("the pool is closed", WITHIN, is_held_back)?;
    server.run("systemctl stop causeway-store")?;
    joined.run("systemctl restart causeway-agent")?;
    says(joined, "causeway encrypt status", |status| status.contains("encrypted"))?;
    let without_a_store = joined.run("causeway statedb show alarms");
    server.run("systemctl start causeway-store")?;
    ensure!(!without_a_store?.contains("encryption/pool"), "the pool is not saved");
    Ok(())
}
