//! Mistakes and accidents, none of which may let a packet out in the clear.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::demo::SETTLE;
use testbed::{Mesh, Wiretap, wait_until};

use super::super::cluster::Cluster;
use super::super::peer::PORT;
use super::life::shows;
use super::{CONVERGE, restart_with, wait_for_states, write_ipsec_key};
use crate::traffic::drops::Reason;

const NODES: [&str; 2] = ["east-1", "east-2"];

fn pods_talk(cluster: &Cluster, within: Duration) -> Result<()> {
    wait_until("the pods reach each other", within, || cluster.client.connect(cluster.far.at(false, PORT))?.echo())
}

/// Regression: the node that was restarted last waited for a handshake in the clear, without end.
pub(super) fn strict_mode_meets_a_closed_port(cluster: &mut Cluster) -> Result<()> {
    let wall = "table inet wall { chain in { type filter hook input priority 0; udp dport 51871 drop; }; }";
    cluster.nodes.iter().try_for_each(|node| node.run(&format!("nft '{wall}'")).map(drop))?;
    let flags = ["wireguard", "encryption-strict-mode-egress", "encryption-strict-mode-ingress"];
    let flags = flags.map(|name| format!("--enable-{name}"));
    NODES.into_iter().try_for_each(|node| restart_with(&mut cluster.mesh, node, &flags))?;

    let wiretap = Wiretap::start(&cluster.mesh.plan)?;
    cluster.client.gets_no_answer(cluster.far.at(false, PORT))?;
    cluster.far.gets_no_answer(cluster.client.at(false, PORT))?;
    wait_for_states(&cluster.mesh, &NODES, &["unreachable"])?;
    cluster.nodes.iter().try_for_each(|node| node.run("nft delete table inet wall").map(drop))?;
    pods_talk(cluster, CONVERGE)?;
    wiretap.stop()?.check_encrypted()
}

/// Regression: its address was then one outside the mesh, which pods reached in the clear.
pub(super) fn a_node_that_has_gone_stays_closed(cluster: &mut Cluster) -> Result<()> {
    let to = cluster.nodes[1].at(false, PORT);
    wait_until("a pod reaches the node", SETTLE, || cluster.client.connect(to)?.echo())?;
    cluster.mesh.agents.get_mut("east-2").context("an agent")?.kill()?;
    let store = &cluster.mesh.stores["east"];
    let record: Value =
        serde_json::from_str(&store.etcdctl(&["get", "-w", "json", "cilium/state/nodes/v1/east/east-2"])?)?;
    let lease = record["kvs"][0]["lease"].as_i64().context("the record has a lease")?;
    store.etcdctl(&["lease", "revoke", &format!("{lease:x}")])?;
    wait_for_states(&cluster.mesh, &["east-1"], &[])?;
    wait_until("its address is one of the world", CONVERGE, || {
        let known = cluster.causeway("bpf ipcache list")?;
        ensure!(!known.contains(&to.ip().to_string()), "{known}");
        Ok(())
    })?;
    // The other node would drop a clear packet too, so only the wire tells.
    let wiretap = Wiretap::start(&cluster.mesh.plan)?;
    cluster.client.is_dropped(to, Reason::Unencrypted)?;
    restart_with(&mut cluster.mesh, "east-1", &[])?;
    cluster.client.is_dropped(to, Reason::Unencrypted).context("after a restart")?;
    let heard = wiretap.stop()?;
    ensure!(heard.clear.is_empty(), "in the clear: {}", heard.clear.join("; "));
    cluster.nodes[0].connect(to)?.echo().context("the host could not join again")
}

/// Regression: two nodes with one key took each other for nodes that do not encrypt.
pub(super) fn a_clone_is_never_reached_in_the_clear(cluster: &mut Cluster) -> Result<()> {
    let file = |node| anyhow::Ok(cluster.mesh.node(node)?.lib_dir.join("wireguard-keys.json"));
    let (original, clone) = (file("east-1")?, file("east-2")?);
    let mut of_0_3: Value = serde_json::from_slice(&std::fs::read(&original)?)?;
    of_0_3.as_object_mut().and_then(|fields| fields.remove("owner")).context("the file names its node")?;
    std::fs::write(&clone, of_0_3.to_string())?;
    restart_with(&mut cluster.mesh, "east-2", &[])?;
    wait_for_states(&cluster.mesh, &NODES, &["blocked"])?;
    shows(&cluster.mesh, "east-1", "if it is a clone, remove wireguard-keys.json")?;
    cluster.client.is_dropped(cluster.far.at(false, PORT), Reason::Unencrypted)?;

    std::fs::copy(&original, &clone)?;
    restart_with(&mut cluster.mesh, "east-2", &[])?;
    wait_for_states(&cluster.mesh, &NODES, &["encrypted"]).context("a clone of today makes its own keys")?;
    pods_talk(cluster, CONVERGE)
}

/// Regression: the pods were cut off for up to a minute.
pub(super) fn a_deleted_rule_comes_back(cluster: &Cluster) -> Result<()> {
    let node = &cluster.nodes[0];
    node.run("sysctl -qw net.ipv6.route.skip_notify_on_dev_down=1")?;
    let without_message = "ip link set causeway_wg0 down; ip link set causeway_wg0 up";
    for damage in ["ip rule del priority 90", "ip route flush table 2054", without_message] {
        node.run(damage)?;
        pods_talk(cluster, SETTLE).context(damage)?;
    }
    Ok(())
}

/// Regression: a socket of IPv6 kept the route that it had found meanwhile, and all its packets were dropped.
pub(super) fn a_socket_of_a_node_follows_routes_that_come_back(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let [node, other] = &cluster.nodes;
    for (peer, table) in [(&cluster.far, 2055), (other, 2056)] {
        let socket = node.udp(peer.at(ipv6, PORT))?;
        socket.set_read_timeout(Some(Duration::from_millis(100)))?;
        let is_answered = || anyhow::Ok(socket.send(b"?").and_then(|_| socket.recv(&mut [0; 100]))?);
        wait_until("the socket is answered", SETTLE, is_answered)?;
        wait_until("a datagram is lost before the agent has noticed", SETTLE, || {
            node.run(&format!("ip -{} route flush table {table}", if ipv6 { 6 } else { 4 }))?;
            ensure!(is_answered().is_err(), "it is answered");
            Ok(())
        })?;
        wait_until("the socket is answered again", SETTLE, is_answered)?;
    }
    Ok(())
}

fn ipsec_keys(cluster: &Cluster) -> Result<String> {
    cluster.nodes[1].run("ip xfrm state | awk '/aead/ { print $3 }'")
}

/// Regression: new states of IPsec had the former keys, so the other node took their packets for replays.
pub(super) fn lost_states_get_new_keys(cluster: &mut Cluster) -> Result<()> {
    let to_first = format!("ip xfrm state deleteall dst {}", cluster.nodes[0].ip(false));
    for (is_agent_down, damage) in [(false, "ip xfrm state flush"), (true, "ip xfrm state flush"), (true, &to_first)] {
        pods_talk(cluster, CONVERGE)?;
        let before = ipsec_keys(cluster)?;
        if is_agent_down {
            cluster.mesh.agents.get_mut("east-2").context("an agent")?.stop()?;
        }
        cluster.nodes[1].run(damage)?;
        if is_agent_down {
            cluster.mesh.restart(|parts| parts.agents.get_mut("east-2"))?;
        }
        pods_talk(cluster, CONVERGE).with_context(|| format!("{damage}, with the agent down: {is_agent_down}"))?;
        let now = ipsec_keys(cluster)?;
        ensure!(!before.is_empty() && before.lines().all(|key| !now.contains(key)), "a key is used a second time");
    }
    Ok(())
}

/// Regression: the states of the first key were made again as they had been, with sequence numbers from 1.
pub(super) fn a_secret_that_returns_gets_new_keys(cluster: &Cluster, file: &Path) -> Result<()> {
    let has_only = |spi: &str| {
        wait_until(&format!("all states have the SPI {spi}"), CONVERGE, || {
            let all = cluster.nodes[1].run("ip xfrm state | awk '/ spi / { print $4 }' | sort -u")?;
            ensure!(all.trim() == spi, "{all}");
            Ok(())
        })
    };
    let first = std::fs::read(file)?;
    let before = ipsec_keys(cluster)?;
    write_ipsec_key(file, 1)?;
    has_only("0x00000001")?;
    // It makes the agent read the kernel, as it does each minute.
    cluster.nodes[1].run("ip xfrm policy add dir out src 192.0.2.1 dst 192.0.2.2; ip xfrm policy delete dir out src 192.0.2.1 dst 192.0.2.2; sleep 2")?;
    std::fs::write(file, first)?;
    has_only("0x0000000f")?;
    pods_talk(cluster, CONVERGE)?;
    let now = ipsec_keys(cluster)?;
    ensure!(!before.is_empty() && before.lines().all(|key| !now.contains(key)), "a key is used a second time");
    Ok(())
}

/// Regression: both nodes showed `encrypted`, and an alarm asked for the tunnel's port.
pub(super) fn one_id_with_two_secrets_is_named(cluster: &mut Cluster, file: &Path) -> Result<()> {
    let other = file.with_file_name("other-keys");
    write_ipsec_key(&other, 3)?;
    restart_with(&mut cluster.mesh, "east-2", &[format!("--ipsec-key-file={}", other.display())])?;
    write_ipsec_key(file, 3)?;
    wait_for_states(&cluster.mesh, &NODES, &["unreachable"])?;
    shows(&cluster.mesh, "east-1", "it has another IPsec key")
}

/// Regression: what the earlier options had opened or closed stayed so until all clusters could be read.
pub(super) fn options_apply_though_a_cluster_cannot_be_read(cluster: &mut Cluster) -> Result<()> {
    let (far, outside) = (cluster.far.at(false, PORT), cluster.outside.at(false, PORT));
    let plain = cluster.mesh.agents["east-1"].command_line().to_vec();
    let restart = |mesh: &mut Mesh, flags: &[&str]| {
        let flags = ["--enable-wireguard"].iter().chain(flags).map(ToString::to_string);
        mesh.agents.get_mut("east-1").context("an agent")?.stop()?;
        mesh.restart_agent_as("east-1", plain.iter().cloned().chain(flags).collect())
    };
    let too_wide = format!("--encryption-strict-egress-cidr={}/32", outside.ip());
    restart(&mut cluster.mesh, &["--encryption-clear-clusters=east", &too_wide])?;
    wait_until("the range is closed", SETTLE * 2, || cluster.client.is_dropped(outside, Reason::Unencrypted))?;
    wait_for_states(&cluster.mesh, &["east-1"], &["clear"])?;
    pods_talk(cluster, SETTLE)?;

    let unreadable = cluster.mesh.plan.clusters[0].mesh.join("gone");
    std::fs::write(&unreadable, "endpoints: [http://127.0.0.1:1]")?;
    restart(&mut cluster.mesh, &[])?;
    wait_until("the other node is blocked", SETTLE * 2, || cluster.client.is_dropped(far, Reason::Unencrypted))?;
    wait_until("the range is open", SETTLE, || cluster.client.exchange(outside).map(drop))?;
    Ok(std::fs::remove_file(unreadable)?)
}

/// Regression: until all clusters were read, a node that no option lets be clear counted as one that is not known yet.
pub(super) fn a_blocked_node_is_not_clear_in_the_beginning(cluster: &mut Cluster) -> Result<()> {
    const KEY: &str = "cilium/state/nodes/v1/east/damaged";
    let outside = cluster.outside.at(false, PORT);
    let plain = cluster.mesh.agents["east-1"].command_line().to_vec();
    let unreadable = cluster.mesh.plan.clusters[0].mesh.join("gone");
    std::fs::write(&unreadable, "endpoints: [http://127.0.0.1:1]")?;
    let flags = ["--enable-wireguard", "--encryption-clear-clusters=east"].map(str::to_owned);
    cluster.mesh.agents.get_mut("east-1").context("an agent")?.stop()?;
    cluster.mesh.restart_agent_as("east-1", [&plain[..], &flags].concat())?;
    wait_for_states(&cluster.mesh, &["east-1"], &["clear"])?;
    cluster.client.connect(outside)?.echo().context("control")?;

    let addresses = json!([{"Type": "InternalIP", "IP": outside.ip()}]);
    let record = json!({"Name": "damaged", "Cluster": "east", "ClusterID": 1, "IPAddresses": addresses, "WireguardPubKey": "short"});
    cluster.mesh.stores["east"].etcdctl(&["put", KEY, &record.to_string()])?;
    wait_for_states(&cluster.mesh, &["east-1"], &["blocked", "clear"])?;
    wait_until("nothing goes there", SETTLE, || cluster.client.is_dropped(outside, Reason::Unencrypted))?;

    cluster.mesh.stores["east"].etcdctl(&["del", KEY])?;
    std::fs::remove_file(unreadable)?;
    cluster.mesh.agents.get_mut("east-1").context("an agent")?.stop()?;
    cluster.mesh.restart_agent_as("east-1", plain)?;
    cluster.mesh.wait_ready(&cluster.mesh.node("east-1")?.clone())
}

pub(super) fn a_vpn_that_may_loop_is_named(cluster: &Cluster) -> Result<()> {
    const EXTERNAL: &str = "192.168.240.113";
    let [node, other] = &cluster.nodes;
    let manifests = cluster.mesh.manifests("east")?;
    other.run(&format!("ip address add {EXTERNAL}/24 dev eth0"))?;
    let status = json!({"addresses": [{"type": "ExternalIP", "address": EXTERNAL}]});
    let object = json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "east-2"}, "status": status});
    manifests.write("external.json", &object.to_string())?;
    node.run(&format!("ip tuntap add vpn mode tun; ip address add {}/32 dev vpn", node.ip(false)))?;
    shows(&cluster.mesh, "east-1", &format!("on the tunnel vpn. If that sends to {EXTERNAL}"))?;

    node.run("ip link del vpn")?;
    wait_until("the alarm ends with the tunnel", SETTLE, || {
        let alarms = cluster.causeway("statedb show alarms")?;
        ensure!(!alarms.contains("encryption/loop"), "{alarms}");
        Ok(())
    })?;
    manifests.remove("external.json")?;
    other.run(&format!("ip address del {EXTERNAL}/24 dev eth0")).map(drop)
}

/// Regression: both nodes kept sending to the addresses of an uplink that had failed.
pub(super) fn peers_return_from_an_uplink_that_fails(cluster: &Cluster) -> Result<()> {
    let [first, second] = &cluster.nodes;
    let sides = [(first, "198.51.100.1", second), (second, "198.51.100.2", first)];
    // Each takes the other's packets as if they came from there. Nothing leads back.
    for (node, seen, other) in sides {
        let rule = format!("ip saddr {} udp dport 51871 ip saddr set {seen}", other.ip(false));
        node.run("nft 'table ip roam { chain in { type filter hook input priority 0; }; }'")?;
        node.run(&format!("ip route add {seen} dev eth0; nft 'add rule ip roam in {rule}'"))?;
        let rule = format!("ip daddr {seen} ip daddr set {}", other.ip(false));
        node.run(&format!("nft 'table ip roam {{ chain out {{ type route hook output priority 0; {rule}; }}; }}'"))?;
    }
    pods_talk(cluster, SETTLE)?;
    for node in NODES {
        let status = super::status(&cluster.mesh, node)?.to_string();
        ensure!(status.contains("198.51.100."), "{node} has not roamed: {status}");
    }
    cluster.nodes.iter().try_for_each(|node| node.run("nft flush chain ip roam out").map(drop))?;
    // The rule stands for any change that makes the agent read its device, as it does each minute.
    let tidy = |seen| {
        format!("nft delete table ip roam; ip route del {seen}; ip rule add priority 9 table 9; ip rule del priority 9")
    };
    sides.into_iter().try_for_each(|(node, seen, _)| node.run(&tidy(seen)).map(drop))?;
    cluster.client.gets_no_answer(cluster.far.at(false, PORT)).context("control")?;
    pods_talk(cluster, SETTLE * 3)
}

/// Regression: the node in between encrypted their WireGuard once more, and the receiver refused that source.
pub(super) fn a_node_passes_on_the_wireguard_of_others(cluster: &Cluster) -> Result<()> {
    let (node, to) = (&cluster.nodes[0], cluster.nodes[1].ip(false));
    for (port, device) in [(51870, "causeway_wg0"), (51871, "eth0"), (51872, "eth0")] {
        let from = cluster.outside.ip(false);
        let route =
            node.run(&format!("ip route get {to} from {from} iif eth0 ipproto udp sport {port} dport {port}"))?;
        ensure!(route.contains(&format!("dev {device}")), "{route}");
    }
    Ok(())
}
