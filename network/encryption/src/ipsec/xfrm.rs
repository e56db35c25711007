//! The kernel's IPsec states and policies. Those of others are neither listed nor touched.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use datapath::encryption::{DECRYPTED_MARK, PAST_IPSEC_MARK};
use ipnet::IpNet;
use netlink::{Netlink, Result};
use netlink_packet_core::NLM_F_DUMP;
use netlink_packet_xfrm::{
    Address, Alg, AlgAead, Id, Mark, ReplayEsn, Selector, UserPolicyId, UserPolicyInfo, UserSaId, UserSaInfo,
    UserTemplate, XfrmAttrs, XfrmMessage, policy, state,
};
use ring::digest::{SHA256, digest};

use super::key::{Algorithms, Key, Secret};

/// The upper byte of the request ids of our states.
const OURS: u32 = 0xca;
/// The priority of our policies. Those that users write have lower numbers, and win.
const PRIORITY: u32 = 0x00ca_5e00;
const PRIORITY_OF_EXEMPT: u32 = PRIORITY - 1;
const REPLAY_WINDOW: u32 = 1024;

// From linux/xfrm.h and linux/socket.h.
const ESP: u8 = 50;
const UDP: u8 = 17;
const TUNNEL_MODE: u8 = 1;
const ANY_INNER_FAMILY: u8 = 32;
const EXTENDED_SEQUENCE_NUMBERS: u8 = 128;
const INET: u16 = 2;
const INET6: u16 = 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct StateId {
    pub(super) source: IpAddr,
    pub(super) destination: IpAddr,
    pub(super) spi: u8,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct State {
    pub(super) request: u32,
    /// Of an inbound state.
    pub(super) mark: Option<u32>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Direction {
    In = 0,
    Out = 1,
    Forward = 2,
}

/// What a policy applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Flows {
    pub(super) direction: Direction,
    pub(super) source: IpNet,
    pub(super) destination: IpNet,
    /// Only UDP to this port.
    pub(super) port: Option<u16>,
    /// Only packets that the datapath has marked. They are not encrypted, whatever other policies of ours say.
    pub(super) is_exempt: bool,
}

pub(super) struct Xfrm(Netlink);

/// It tells which key a state has. A kernel in lockdown does not show the key itself.
pub(super) fn request_id(key: &Key) -> u32 {
    let hash = digest(&SHA256, key.to_line().as_bytes());
    u32::from_be_bytes([OURS as u8, hash.as_ref()[0], hash.as_ref()[1], hash.as_ref()[2]])
}

impl StateId {
    /// For a policy of these addresses that names no state.
    pub(super) fn none(all: IpNet) -> Self {
        Self { source: all.addr(), destination: all.addr(), spi: 0 }
    }
}

impl Xfrm {
    pub(super) fn open() -> Result<Self> {
        Netlink::open_protocol(libc::NETLINK_XFRM).map(Self)
    }

    /// Makes a state that no packet can meet, and deletes it.
    pub(super) fn probe(&mut self, key: &Key) -> Result<()> {
        let nowhere = IpAddr::V4(Ipv4Addr::LOCALHOST);
        let (id, state) = (
            StateId { source: nowhere, destination: nowhere, spi: key.id },
            State { request: OURS << 24, mark: Some(1) },
        );
        self.delete_state(&id, &state)?;
        self.add_state(&id, &state, key)?;
        self.delete_state(&id, &state)
    }

    /// Each with the last sequence number that it has sent.
    pub(super) fn states(&mut self) -> Result<BTreeMap<StateId, (State, u64)>> {
        let read = |message| {
            let XfrmMessage::AddSa(state::ModifyMessage { user_sa_info: info, nlas }) = message else { return None };
            let (mut mark, mut sent) = (None, 0);
            for attribute in nlas {
                match attribute {
                    XfrmAttrs::Mark(it) => mark = Some(it.value),
                    XfrmAttrs::ReplayStateEsn(it) => sent = u64::from(it.oseq_hi) << 32 | u64::from(it.oseq),
                    _ => {}
                }
            }
            let (source, destination) = (ip(info.family, &info.saddr), ip(info.family, &info.id.daddr));
            let id = StateId { source, destination, spi: info.id.spi.try_into().ok().filter(|spi| *spi != 0)? };
            (info.reqid >> 24 == OURS).then_some((id, (State { request: info.reqid, mark }, sent)))
        };
        let question = XfrmMessage::GetDumpSa(state::GetDumpMessage::default());
        Ok(self.0.request("list IPsec states", "", question, NLM_F_DUMP)?.into_iter().filter_map(read).collect())
    }

    pub(super) fn add_state(&mut self, id: &StateId, state: &State, key: &Key) -> Result<()> {
        let user_sa_info = UserSaInfo {
            id: kernel_id(id),
            saddr: Address::from_ip(&id.source),
            reqid: state.request,
            family: family(id.source),
            mode: TUNNEL_MODE,
            flags: ANY_INNER_FAMILY | EXTENDED_SEQUENCE_NUMBERS,
            ..UserSaInfo::default()
        };
        let words = REPLAY_WINDOW / 32;
        let replay = ReplayEsn {
            bmp_len: words,
            replay_window: REPLAY_WINDOW,
            bmp: vec![0; words as usize],
            ..ReplayEsn::default()
        };
        let mut nlas = vec![XfrmAttrs::ReplayStateEsn(replay)];
        match &key.algorithms {
            Algorithms::Aead { cipher, icv_bits } => {
                let Alg { alg_name, alg_key_len, alg_key } = algorithm(cipher);
                nlas.push(XfrmAttrs::EncryptionAlgAead(AlgAead {
                    alg_name,
                    alg_key_len,
                    alg_icv_len: *icv_bits,
                    alg_key,
                }));
            }
            Algorithms::Separate { authentication, cipher } => {
                nlas.extend([
                    XfrmAttrs::AuthenticationAlg(algorithm(authentication)),
                    XfrmAttrs::EncryptionAlg(algorithm(cipher)),
                ]);
            }
        }
        if let Some(mark) = state.mark {
            nlas.extend([mark_attribute(mark), XfrmAttrs::MarkVal(DECRYPTED_MARK), XfrmAttrs::MarkMask(u32::MAX)]);
        }
        self.send("add the IPsec state", &name(id), XfrmMessage::AddSa(state::ModifyMessage { user_sa_info, nlas }))
    }

    pub(super) fn delete_state(&mut self, id: &StateId, state: &State) -> Result<()> {
        let Id { daddr, spi, proto } = kernel_id(id);
        let user_sa_id = UserSaId { daddr, spi, family: family(id.source), proto };
        let message = state::DelGetMessage { user_sa_id, nlas: state.mark.map(mark_attribute).into_iter().collect() };
        unless_gone(self.send("delete the IPsec state", &name(id), XfrmMessage::DeleteSa(message)))
    }

    /// Each with its state, and the request id of that.
    pub(super) fn policies(&mut self) -> Result<BTreeMap<Flows, (StateId, u32)>> {
        let read = |message| {
            let XfrmMessage::AddPolicy(policy::ModifyMessage { user_policy_info: info, nlas }) = message else {
                return None;
            };
            let Selector { saddr, daddr, prefixlen_s, prefixlen_d, dport, family, .. } = info.selector;
            let flows = Flows {
                direction: *[Direction::In, Direction::Out, Direction::Forward].get(usize::from(info.direction))?,
                source: IpNet::new(ip(family, &saddr), prefixlen_s).ok()?,
                destination: IpNet::new(ip(family, &daddr), prefixlen_d).ok()?,
                port: (dport != 0).then_some(dport),
                is_exempt: info.priority == PRIORITY_OF_EXEMPT,
            };
            if flows.is_exempt {
                return Some((flows, (StateId::none(flows.source), 0)));
            }
            let template = nlas
                .into_iter()
                .find_map(|it| if let XfrmAttrs::Template(all) = it { all.into_iter().next() } else { None })?;
            let (source, destination) = (ip(template.family, &template.saddr), ip(template.family, &template.id.daddr));
            let state = StateId { source, destination, spi: template.id.spi.try_into().ok()? };
            (info.priority == PRIORITY).then_some((flows, (state, template.reqid)))
        };
        // Linux takes whatever follows the header of this request for attributes.
        let question = XfrmMessage::Other((netlink_packet_xfrm::XFRM_MSG_GETPOLICY, Vec::new()));
        Ok(self.0.request("list IPsec policies", "", question, NLM_F_DUMP)?.into_iter().filter_map(read).collect())
    }

    /// Adds or replaces a policy. Only one for what is sent demands its state.
    pub(super) fn put_policy(&mut self, flows: &Flows, state: &StateId, request: u32) -> Result<()> {
        let template = UserTemplate {
            id: kernel_id(state),
            family: family(state.source),
            saddr: Address::from_ip(&state.source),
            reqid: request,
            mode: TUNNEL_MODE,
            share: 0,
            optional: (flows.direction != Direction::Out).into(),
            aalgos: u32::MAX,
            ealgos: u32::MAX,
            calgos: u32::MAX,
        };
        let (selector, direction) = (selector(flows), flows.direction as u8);
        let (priority, attribute) = match flows.is_exempt {
            true => (PRIORITY_OF_EXEMPT, mark_attribute(PAST_IPSEC_MARK)),
            false => (PRIORITY, XfrmAttrs::Template(vec![template])),
        };
        let user_policy_info = UserPolicyInfo { selector, priority, direction, ..UserPolicyInfo::default() };
        let message = policy::ModifyMessage { user_policy_info, nlas: vec![attribute] };
        self.send("add the IPsec policy for", &flows.destination.to_string(), XfrmMessage::UpdatePolicy(message))
    }

    pub(super) fn delete_policy(&mut self, flows: &Flows) -> Result<()> {
        let user_policy_id = UserPolicyId { selector: selector(flows), index: 0, direction: flows.direction as u8 };
        let nlas = flows.is_exempt.then(|| mark_attribute(PAST_IPSEC_MARK)).into_iter().collect();
        let message = XfrmMessage::DeletePolicy(policy::DelGetMessage { user_policy_id, nlas });
        unless_gone(self.send("delete the IPsec policy for", &flows.destination.to_string(), message))
    }

    fn send(&mut self, operation: &'static str, object: &str, message: XfrmMessage) -> Result<()> {
        self.0.request(operation, object, message, 0).map(drop)
    }
}

fn unless_gone(result: Result<()>) -> Result<()> {
    result.or_else(|error| if error.is_not_found() { Ok(()) } else { Err(error) })
}

fn name(id: &StateId) -> String {
    format!("from {} to {}", id.source, id.destination)
}

fn family(ip: IpAddr) -> u16 {
    if ip.is_ipv4() { INET } else { INET6 }
}

fn ip(family: u16, address: &Address) -> IpAddr {
    if family == INET { address.to_ipv4().into() } else { address.to_ipv6().into() }
}

fn kernel_id(id: &StateId) -> Id {
    Id { daddr: Address::from_ip(&id.destination), spi: id.spi.into(), proto: ESP }
}

fn mark_attribute(value: u32) -> XfrmAttrs {
    XfrmAttrs::Mark(Mark { value, mask: u32::MAX })
}

fn algorithm(secret: &Secret) -> Alg {
    let mut alg_name = [0; 64];
    alg_name[..secret.name.len()].copy_from_slice(secret.name.as_bytes());
    Alg { alg_name, alg_key_len: secret.bytes.len() as u32 * 8, alg_key: secret.bytes.clone() }
}

fn selector(Flows { source, destination, port, .. }: &Flows) -> Selector {
    Selector {
        saddr: Address::from_ip(&source.network()),
        daddr: Address::from_ip(&destination.network()),
        prefixlen_s: source.prefix_len(),
        prefixlen_d: destination.prefix_len(),
        family: family(source.addr()),
        proto: port.map_or(0, |_| UDP),
        dport: port.unwrap_or_default(),
        dport_mask: port.map_or(0, |_| u16::MAX),
        ..Selector::default()
    }
}
