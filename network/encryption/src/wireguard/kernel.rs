//! Talks to the kernel's WireGuard, by generic netlink.

use anyhow::{Context, Result};
use ipnet::IpNet;
use netlink::Netlink;
use netlink_packet_core::NLM_F_DUMP;
use netlink_packet_generic::ctrl::nlas::GenlCtrlAttrs;
use netlink_packet_generic::ctrl::{GenlCtrl, GenlCtrlCmd};
use netlink_packet_generic::{GenlFamily, GenlMessage};
use netlink_packet_wireguard::{
    WireguardAddressFamily as Family, WireguardAllowedIp, WireguardAllowedIpAttr as Range,
    WireguardAttribute as Attribute, WireguardCmd, WireguardDeviceFlags, WireguardMessage, WireguardPeer,
    WireguardPeerAttribute as OfPeer, WireguardPeerFlags,
};

use super::device::{Change, State};
use super::key::{PrivateKey, PublicKey};

/// An attribute has at most 64 KiB. These many peers with these many ranges each fit into one.
const PEERS_AT_ONCE: usize = 64;
const RANGES_AT_ONCE: usize = 16;

struct Socket {
    netlink: Netlink,
    family: u16,
}

pub(super) fn get(device: &str) -> Result<State> {
    let mut state = State::default();
    for attribute in Socket::open()?.request(device, WireguardCmd::GetDevice, Vec::new())? {
        match attribute {
            Attribute::PrivateKey(key) => state.key = Some(PrivateKey(key)),
            Attribute::ListenPort(port) => state.port = port,
            Attribute::Fwmark(mark) => state.mark = mark,
            Attribute::Peers(peers) => peers.into_iter().for_each(|peer| add_peer(&mut state, peer.0)),
            _ => {}
        }
    }
    Ok(state)
}

/// A peer with many ranges comes in several parts.
fn add_peer(state: &mut State, attributes: Vec<OfPeer>) {
    let key =
        attributes.iter().find_map(|it| if let OfPeer::PublicKey(key) = it { Some(PublicKey(*key)) } else { None });
    let Some(peer) = key.map(|key| state.peers.entry(key).or_default()) else { return };
    for attribute in attributes {
        match attribute {
            OfPeer::Endpoint(endpoint) => peer.config.endpoint = Some(endpoint),
            OfPeer::PersistentKeepalive(seconds) => peer.config.keepalive = seconds,
            OfPeer::LastHandshake(time) => peer.handshake = time.seconds,
            OfPeer::RxBytes(bytes) => peer.received = bytes,
            OfPeer::TxBytes(bytes) => peer.sent = bytes,
            OfPeer::AllowedIps(ranges) => peer.config.allowed.extend(ranges.iter().filter_map(as_range)),
            _ => {}
        }
    }
}

fn as_range(WireguardAllowedIp(parts): &WireguardAllowedIp) -> Option<IpNet> {
    let ip = parts.iter().find_map(|part| if let Range::IpAddr(ip) = part { Some(*ip) } else { None })?;
    IpNet::new(ip, parts.iter().find_map(|part| if let Range::Cidr(bits) = part { Some(*bits) } else { None })?).ok()
}

pub(super) fn set(device: &str, changes: &[Change<'_>]) -> Result<()> {
    let (mut socket, mut peers) = (Socket::open()?, Vec::new());
    for change in changes {
        match change {
            Change::Identity { key, port, mark } => {
                let attributes = vec![
                    Attribute::Flags(WireguardDeviceFlags::ReplacePeers),
                    Attribute::PrivateKey(key.0),
                    Attribute::ListenPort(*port),
                    Attribute::Fwmark(*mark),
                ];
                socket.request(device, WireguardCmd::SetDevice, attributes)?;
            }
            Change::Peer(key, config) => {
                let ranges: Vec<_> = config.allowed.iter().map(of_range).collect();
                let mut parts = ranges.chunks(RANGES_AT_ONCE).map(|part| OfPeer::AllowedIps(part.to_vec()));
                let first = [OfPeer::PublicKey(key.0), OfPeer::PersistentKeepalive(config.keepalive)];
                peers
                    .push(first.into_iter().chain(config.endpoint.map(OfPeer::Endpoint)).chain(parts.next()).collect());
                peers.extend(parts.map(|part| vec![OfPeer::PublicKey(key.0), part]));
            }
            Change::Remove(key) => {
                peers.push(vec![OfPeer::PublicKey(key.0), OfPeer::Flags(WireguardPeerFlags::RemoveMe)])
            }
        }
    }
    for part in peers.chunks(PEERS_AT_ONCE) {
        let part = part.iter().cloned().map(WireguardPeer).collect();
        socket.request(device, WireguardCmd::SetDevice, vec![Attribute::Peers(part)])?;
    }
    Ok(())
}

fn of_range(range: &IpNet) -> WireguardAllowedIp {
    let family = if range.addr().is_ipv4() { Family::Ipv4 } else { Family::Ipv6 };
    WireguardAllowedIp(vec![Range::Family(family), Range::IpAddr(range.addr()), Range::Cidr(range.prefix_len())])
}

impl Socket {
    fn open() -> Result<Self> {
        let mut netlink = Netlink::open_protocol(libc::NETLINK_GENERIC)?;
        let name = WireguardMessage::family_name();
        let question = GenlCtrl { cmd: GenlCtrlCmd::GetFamily, nlas: vec![GenlCtrlAttrs::FamilyName(name.to_owned())] };
        let mut question = GenlMessage::from_payload(question);
        question.finalize();
        let answers = netlink.request("look up the netlink family", name, question, 0)?;
        let mut attributes = answers.into_iter().flat_map(|answer| answer.payload.nlas);
        let family = attributes.find_map(|it| if let GenlCtrlAttrs::FamilyId(id) = it { Some(id) } else { None });
        Ok(Self { netlink, family: family.context("the kernel names no netlink family for WireGuard")? })
    }

    fn request(&mut self, device: &str, cmd: WireguardCmd, mut attributes: Vec<Attribute>) -> Result<Vec<Attribute>> {
        attributes.insert(0, Attribute::IfName(device.to_owned()));
        let flags = if cmd == WireguardCmd::GetDevice { NLM_F_DUMP } else { 0 };
        let mut message = GenlMessage::from_payload(WireguardMessage { cmd, attributes });
        message.set_resolved_family_id(self.family);
        message.finalize();
        let answers = self.netlink.request("configure", device, message, flags)?;
        Ok(answers.into_iter().flat_map(|answer| answer.payload.attributes).collect())
    }
}
