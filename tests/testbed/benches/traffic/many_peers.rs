//! How long 5,000 peers take to program, and then one more, beside `wg` and `ip` with the same peers and routes.

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use base64::Engine;
use encryption::{Config, Encryption, Options};
use model::{AddressKind, Node, NodeAddress};
use netlink::Namespace;
use tables::NodeRow;
use testbed::Mesh;

use crate::peers::{self, sh};
use crate::rounds::Rounds;
use crate::wireguard::make_device;

const PEERS: u32 = 5_000;
const CHANGES: u32 = 11;

pub(crate) fn compare(mesh: &mut Mesh, program: &std::path::Path) -> Result<()> {
    let nodes: Vec<Node> = (0..PEERS + CHANGES).map(node).collect::<Result<_>>()?;
    let (all, more) = nodes.split_at(PEERS as usize);
    let batches: Vec<&[Node]> = std::iter::once(all).chain(more.chunks(1)).collect();
    let times = ours(mesh, &batches)?.into_iter().zip(by_hand(mesh, &batches, program)?);
    let mut times: Vec<_> = times.map(|(ours, by_hand)| vec![[ours], [by_hand]]).collect();
    let changes = times.split_off(1);
    for (name, rounds) in [("5,000 peers", Rounds(times)), ("one more peer", Rounds(changes))] {
        rounds.print(name, "ms", None, |round| round[0][0]);
        rounds.print(&format!("{name}, against wg and ip"), "x", None, |round| round[0][0] / round[1][0]);
    }
    Ok(())
}

/// Its address is on no network, so nothing is sent to it.
fn node(number: u32) -> Result<Node> {
    let mut node = Node::new(format!("n{number}").parse()?, "east".parse()?, Default::default());
    node.addresses.push(NodeAddress { kind: AddressKind::InternalIp, ip: Ipv4Addr::from(0xc612_0001 + number).into() });
    node.ipv4_alloc_cidr = Some(format!("{}/24", Ipv4Addr::from(0x0a40_0000 + (number << 8))).parse()?);
    node.wireguard_pub_key = base64::engine::general_purpose::STANDARD.encode(rand::random::<[u8; 32]>()).into();
    node.encryption_key = 255;
    Ok(node)
}

/// Takes the place of a node's agent.
fn ours(mesh: &mut Mesh, batches: &[&[Node]]) -> Result<Vec<f64>> {
    mesh.agents.get_mut("east-1").context("an agent")?.stop()?;
    let plan = mesh.node("east-1")?;

    let (options, mut datapath) = (Options::of_words(&["--enable-wireguard"])?, datapath::Config::new(&plan.bpf_root));
    options.apply(&mut datapath)?;
    let mut own = Node::new(plan.name.parse()?, "east".parse()?, Default::default());
    own.addresses.push(NodeAddress { kind: AddressKind::InternalIp, ip: plan.ipv4.into() });
    let (state_dir, lib_dir) = (plan.state_dir.clone(), plan.lib_dir.clone());
    let store_ports = tokio::sync::watch::channel(Default::default()).1;
    let config = Config {
        options,
        own,
        datapath,
        pools: tokio::sync::watch::channel(Vec::new()).1,
        defaults: Default::default(),
        store_ports,
        state_dir,
        lib_dir,
    };
    Namespace::open(&plan.netns)?.enter(|| {
        let (encryption, (table, nodes)) = (Encryption::prepare(config)?.context("it encrypts")?, statedb::table());
        let add = |batch: &&[Node]| {
            table.write(|rows| batch.iter().for_each(|it| _ = rows.upsert(NodeRow { node: Arc::new(it.clone()) })));
            milliseconds(|| encryption.reconcile(&nodes.snapshot()))
        };
        let times = batches.iter().map(add).collect();
        let peers = encryption.status()?.wireguard.map_or(0, |it| it.interfaces.iter().map(|it| it.peer_count).sum());
        ensure!(peers >= nodes.snapshot().len(), "the device has only {peers} peers");
        times
    })?
}

fn by_hand(mesh: &mut Mesh, batches: &[&[Node]], program: &std::path::Path) -> Result<Vec<f64>> {
    let (host, folder) = (peers::node(mesh, 53)?, mesh.plan.dir.clone());
    let device = make_device(mesh, &host, 53, program)?;
    sh(&host, &format!("cd {}; wg set {device} private-key 51.key; ip link set {device} up", folder.display()))?;
    let add = |batch: &&[Node]| {
        let (mut peers, mut routes) = (String::new(), String::new());
        for node in *batch {
            let (ip, range) = (node.addresses[0].ip, node.ipv4_alloc_cidr.context("a range")?);
            peers += &format!(
                "[Peer]\nPublicKey={}\nEndpoint={ip}:51871\nAllowedIPs={ip},{range}\n",
                node.wireguard_pub_key
            );
            routes += &format!("route add {range} dev {device}\n");
        }
        std::fs::write(folder.join("peers"), peers)?;
        std::fs::write(folder.join("routes"), routes)?;
        milliseconds(|| sh(&host, &format!("cd {}; wg addconf {device} peers; ip -batch routes", folder.display())))
    };
    batches.iter().map(add).collect()
}

fn milliseconds(work: impl FnOnce() -> Result<()>) -> Result<f64> {
    let began = Instant::now();
    work().map(|()| began.elapsed().as_secs_f64() * 1e3)
}
