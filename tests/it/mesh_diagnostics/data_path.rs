//! Faults of the data path. Where the doctor's command is for one node, it is run, and must fix the fault.

use anyhow::{Result, ensure};
use serde_json::json;
use testbed::{Mesh, wait_until};

use super::{WITHIN, block, expect, finds, fix, is_healthy, set_port_mtu, shell, unblock};

/// Closes the tunnel towards east-2 only. east-1 hears east-2, so it can name the direction.
pub(super) fn firewall(mesh: &Mesh) -> Result<()> {
    block(mesh, "east-2", "input", "udp dport 8472")?;
    let parts = [
        "error: firewall: east -> east, on east-2 the firewall drops UDP port 8472",
        "error: tunnel: east -> east, on east-1 UDP port 8472 is closed towards east/east-2",
        "error: tunnel: east -> west, on east-2 UDP port 8472 is closed in one or both directions",
    ];
    let text = wait_until("the doctor finds the firewall", WITHIN, || expect(mesh, "doctor", false, &parts))?;
    println!("{text}");
    let command = text.lines().find_map(|line| line.trim().strip_prefix("fix: ").filter(|fix| fix.starts_with("nft")));
    fix(mesh, "east-2", &json!({"fix": command}))?;
    is_healthy(mesh)?;
    unblock(mesh, "east-2")
}

/// With `--enable-bpf-encapsulation` a closed port stops only what the tunnel's device carries.
pub(super) fn firewall_that_tcp_skips(mesh: &mut Mesh) -> Result<()> {
    is_healthy(mesh)?;
    block(mesh, "east-2", "input", "udp dport 8472")?;
    finds(mesh, "pod", "east", "a host's firewall closes UDP port 8472")?;
    fix(mesh, "east-2", &finds(mesh, "firewall", "east", "drops UDP port 8472")?)?;
    is_healthy(mesh)
}

pub(super) fn mtu(mesh: &Mesh) -> Result<()> {
    set_port_mtu(mesh, 1400)?;
    // A veth takes 4 bytes more than its MTU, for a VLAN tag.
    let finding = finds(mesh, "mtu", "east", "up to 1450 bytes, but only 1354 pass")?;
    ensure!(finding["fix"].to_string().contains("mtu: 1404"), "{finding}");
    set_port_mtu(mesh, 1500)
}

pub(super) fn pod(mesh: &Mesh) -> Result<()> {
    let policy = json!({
        "apiVersion": "cilium.io/v2", "kind": "CiliumClusterwideNetworkPolicy", "metadata": {"name": "planted"},
        "spec": {"endpointSelector": {}, "egress": [{}]},
    });
    mesh.manifests("east")?.write("planted.json", &policy.to_string())?;
    finds(mesh, "pod", "west", "which is a pod, does not")?;
    expect(mesh, "policy get", true, &["planted"])?;
    mesh.manifests("east")?.remove("planted.json")
}

/// Handshakes pass and data does not, as when replies take another way than requests.
pub(super) fn pod_to_node(mesh: &Mesh) -> Result<()> {
    block(mesh, "east-2", "input", "ip saddr 10.0.0.0/8 tcp dport 4240 tcp flags != syn")?;
    finds(mesh, "pod", "east", "over TCP, but its pods do not")?;
    unblock(mesh, "east-2")
}

pub(super) fn forwarding(mesh: &Mesh) -> Result<()> {
    shell(mesh, "east-2", "sysctl -w net.ipv4.ip_forward=0")?;
    fix(mesh, "east-2", &finds(mesh, "pod", "east", "IP forwarding is off")?)
}

/// east-1 routes to west-2 through another device than the one on which the packets of west-2 arrive.
pub(super) fn rp_filter(mesh: &Mesh) -> Result<()> {
    let other = mesh.node("west-2")?.ipv4;
    let detour = format!(
        "ip link add detour type veth peer name detour2; ip link set detour up; \
                 ip link set detour2 up; ip route add {other} dev detour"
    );
    shell(mesh, "east-1", &format!("{detour}; sysctl -w net.ipv4.conf.eth0.rp_filter=1"))?;
    fix(mesh, "east-1", &finds(mesh, "rp-filter", "east", "rp_filter dropped packets")?)?;
    ensure!(shell(mesh, "east-1", "sysctl -n net.ipv4.conf.eth0.rp_filter")?.trim() == "0", "the fix leaves it on");
    shell(mesh, "east-1", "ip link delete detour").map(drop)
}

pub(super) fn node(mesh: &Mesh) -> Result<()> {
    let port = &mesh.node("east-2")?.uplink;
    mesh.network.set_port(port, false)?;
    finds(mesh, "node", "east", "east/east-2")?;
    wait_until("the node counts as away", WITHIN, || {
        expect(mesh, "clustermesh status --all-nodes", false, &["east-2 unreachable west yes yes"])
    })?;
    mesh.network.set_port(port, true)
}
