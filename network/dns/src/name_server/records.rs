//! Answers for the names of Services.

use std::collections::BTreeSet;
use std::net::IpAddr;

use domain::base::iana::{Class, Rcode, Rtype};
use domain::base::{Message, MessageBuilder};
use domain::dep::octseq::Array;
use domain::rdata::{A, Aaaa};
use model::{BackendState, ServiceName};
use statedb::Reader;
use tables::{BackendSet, Frontend, FrontendKind, ServiceRow};

use crate::message::{EDNS_SIZE, Head};

/// As CoreDNS has it by default.
const TTL_SECS: u32 = 5;
/// The largest answer over UDP without EDNS, and over TCP.
const PLAIN_SIZE: usize = 512;
const TCP_SIZE: usize = 32 << 10;
/// The size of an OPT record without options.
const OPT_SIZE: usize = 11;

/// The names `NAME.NAMESPACE.svc.DOMAIN`.
pub struct Zone {
    /// In lower case, without a final dot.
    pub domain: String,
    pub services: Reader<ServiceRow>,
    pub frontends: Reader<Frontend>,
    pub backends: Reader<BackendSet>,
}

pub(super) enum Reply {
    Answer(Vec<u8>),
    /// The name is not ours.
    Forward,
    /// It is no query.
    Drop,
}

impl Zone {
    pub(super) fn reply(&self, query: &[u8], over_tcp: bool) -> Reply {
        let Some(Head { name, is_answer: false, .. }) = Head::read(query) else { return Reply::Drop };
        let found = match &name {
            None => Err(Rcode::FORMERR),
            Some(name) => match name.trim_end_matches('.').strip_suffix(&self.domain) {
                Some(rest) if rest.is_empty() || rest.ends_with('.') => self.addresses(rest),
                _ => return Reply::Forward,
            },
        };
        let answer = match found {
            Ok(addresses) => answer(query, Rcode::NOERROR, &addresses, over_tcp),
            Err(code) => answer(query, code, &BTreeSet::new(), over_tcp),
        };
        answer.map_or(Reply::Drop, Reply::Answer)
    }

    /// `name` is without the domain.
    fn addresses(&self, name: &str) -> Result<BTreeSet<IpAddr>, Rcode> {
        let labels = name.strip_suffix(".svc.").and_then(|rest| rest.split_once('.'));
        let name =
            labels.and_then(|(name, namespace)| ServiceName::try_new(namespace, name).ok()).ok_or(Rcode::NXDOMAIN)?;
        let (services, text) = (self.services.snapshot(), name.to_string());
        let unknown = if services.is_initialised() { Rcode::NXDOMAIN } else { Rcode::SERVFAIL };
        let service = &services.get(&name).ok_or(unknown)?.service;
        if service.headless {
            let sets = self.backends.snapshot();
            let backends = sets.by("service", text.as_str()).flat_map(|set| &set.backends);
            return Ok(backends.filter(|it| it.state == BackendState::Active).map(|it| it.addr.ip).collect());
        }
        let frontends = self.frontends.snapshot();
        let frontends = frontends.by("service", text.as_str()).filter(|it| it.kind == FrontendKind::ClusterIp);
        Ok(frontends.map(|it| it.addr.ip).chain(service.cluster_ips.iter().copied()).collect())
    }
}

/// The answer to a query that no server has answered.
pub(super) fn failure(query: &[u8]) -> Option<Vec<u8>> {
    answer(query, Rcode::SERVFAIL, &BTreeSet::new(), false)
}

/// It has no SOA record, so that nobody remembers that a name was missing (RFC 2308).
fn answer(query: &[u8], code: Rcode, addresses: &BTreeSet<IpAddr>, over_tcp: bool) -> Option<Vec<u8>> {
    let query = Message::from_slice(query).ok()?;
    let announced = query.opt().map(|opt| usize::from(opt.udp_payload_size().min(EDNS_SIZE)));
    let size = if over_tcp { TCP_SIZE } else { announced.unwrap_or_default().max(PLAIN_SIZE) };
    let mut builder = MessageBuilder::from_target(Array::<TCP_SIZE>::new()).ok()?.start_error(query, code);
    builder.header_mut().set_ra(true);
    builder.header_mut().set_aa(code == Rcode::NOERROR || code == Rcode::NXDOMAIN);
    builder.set_push_limit(size - OPT_SIZE);
    if let Some(question) = query.sole_question().ok().filter(|question| question.qclass() == Class::IN) {
        let name = question.qname();
        let pushed = addresses.iter().try_for_each(|address| match (address, question.qtype()) {
            (IpAddr::V4(ip), Rtype::A | Rtype::ANY) => builder.push((name, TTL_SECS, A::new(*ip))),
            (IpAddr::V6(ip), Rtype::AAAA | Rtype::ANY) => builder.push((name, TTL_SECS, Aaaa::new(*ip))),
            _ => Ok(()),
        });
        builder.header_mut().set_tc(pushed.is_err() && !over_tcp);
    }
    builder.clear_push_limit();
    let mut builder = builder.additional();
    if announced.is_some() {
        let written = builder.opt(|opt| {
            opt.set_udp_payload_size(EDNS_SIZE);
            Ok(())
        });
        written.ok()?;
    }
    Some(builder.as_slice().to_vec()).filter(|answer| answer.len() <= size)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn query(name: &str, kind: Rtype) -> Vec<u8> {
        let labels = name.split('.').flat_map(|label| [&[label.len() as u8], label.as_bytes()].concat());
        [
            &[0, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0][..],
            &labels.collect::<Vec<_>>(),
            &[0],
            &kind.to_int().to_be_bytes(),
            &[0, 1],
        ]
        .concat()
    }

    fn zone() -> Zone {
        let (services, frontends, backends) = (statedb::table().1, statedb::table().1, statedb::table().1);
        Zone { domain: "cluster.local".to_owned(), services, frontends, backends }
    }

    #[test]
    fn only_names_outside_of_the_domain_leave_the_node() {
        let leaves = |name| matches!(zone().reply(&query(name, Rtype::A), false), Reply::Forward);
        assert!(["example.test", "mycluster.local", "cluster.local.test"].into_iter().all(leaves));
        assert!(!["cluster.local", "Web.Shop.SVC.Cluster.Local", "a.b.c.svc.cluster.local"].into_iter().any(leaves));
    }

    #[test]
    fn no_name_is_called_missing_before_all_services_are_known() {
        let (writer, services) = statedb::table();
        let (first_list, zone) = (writer.announce("test"), Zone { services, ..zone() });
        assert_eq!(zone.addresses("web.shop.svc."), Err(Rcode::SERVFAIL));
        first_list.done();
        assert_eq!(zone.addresses("web.shop.svc."), Err(Rcode::NXDOMAIN));
    }

    #[test]
    fn a_long_answer_is_cut_for_udp_and_whole_over_tcp() {
        let addresses = (0..200).map(|n| IpAddr::from([10, 0, 0, n])).collect();
        let ask = |kind, over_tcp| {
            let bytes =
                answer(&query("db.shop.svc.cluster.local", kind), Rcode::NOERROR, &addresses, over_tcp).unwrap();
            let message = Message::from_slice(&bytes).unwrap();
            (message.header().tc(), message.header_counts().ancount(), bytes.len() <= PLAIN_SIZE)
        };
        assert!(matches!(ask(Rtype::A, false), (true, 1..200, true)));
        assert_eq!(ask(Rtype::A, true), (false, 200, false));
        assert_eq!(ask(Rtype::AAAA, false), (false, 0, true));
    }

    proptest! {
        #[test]
        fn a_damaged_query_gets_at_most_a_small_answer(changes in proptest::collection::vec((0..44usize, any::<u8>()), 1..6)) {
            let mut bytes = query("web.shop.svc.cluster.local", Rtype::A);
            changes.into_iter().for_each(|(at, byte)| bytes[at] = byte);
            if let Reply::Answer(answer) = zone().reply(&bytes, false) {
                prop_assert!(answer.len() <= PLAIN_SIZE && answer[..2] == bytes[..2]);
            }
        }
    }
}
