//! Reads what policy and flows need of DNS messages, and writes the rejection of a query.

#[cfg(test)]
pub(crate) mod tests;

use std::fmt::Write;
use std::net::IpAddr;
use std::time::Duration;

use domain::base::iana::{Class, Opcode, Rcode, Rtype};
use domain::base::name::ToLabelIter;
use domain::base::{Message, MessageBuilder, ParsedName, Record, UnknownRecordData};
use domain::dep::octseq::{Array, Parser};
use domain::rdata::svcb::value::{Ipv4Hint, Ipv6Hint};
use domain::rdata::{A, Aaaa, Cname, Svcb};
use model::DnsAnswer;

/// Aliases that are followed in one answer. Resolvers give up at about this length, too.
const MAX_ALIASES: usize = 16;
/// Records of an answer that its flow shows.
const MAX_SHOWN: usize = 64;
/// The size of UDP messages that a rejection announces, as the DNS flag day of 2020 recommends.
pub(crate) const EDNS_SIZE: u16 = 1232;

/// The answer to a name that policy forbids.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RejectCode {
    Refused,
    /// NXDOMAIN. musl's resolver goes on with its search list only after this code.
    NameError,
}

/// The beginning of a query or of an answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Head {
    pub(crate) id: u16,
    pub(crate) is_answer: bool,
    /// In lower case, with the final dot. `None` unless the message is a standard query, or the answer to one, with
    /// exactly one readable question.
    pub(crate) name: Option<String>,
}

/// An address in an answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Resolved {
    pub(crate) address: IpAddr,
    /// The shortest of its own time to live and those of the aliases that lead to it.
    pub(crate) ttl_secs: u32,
}

// === impl Head ===

impl Head {
    /// `None` if the bytes are shorter than a header.
    pub(crate) fn read(bytes: &[u8]) -> Option<Self> {
        let message = Message::from_slice(bytes).ok()?;
        let header = message.header();
        let question = message.sole_question().ok().filter(|_| header.opcode() == Opcode::QUERY);
        Some(Self { id: header.id(), is_answer: header.qr(), name: question.map(|question| text(question.qname())) })
    }
}

/// The addresses that an answer gives for its question, directly or through aliases. Records of other names are ignored,
/// and so is everything after a record whose end cannot be found.
pub(crate) fn addresses(bytes: &[u8]) -> Vec<Resolved> {
    let Ok(message) = Message::from_slice(bytes) else { return Vec::new() };
    let (Ok(question), Ok(section), true) = (message.sole_question(), message.answer(), message.no_error()) else {
        return Vec::new();
    };
    if message.header().opcode() != Opcode::QUERY {
        return Vec::new();
    }
    let records: Vec<_> = section.map_while(Result::ok).filter(|record| record.class() == Class::IN).collect();
    let (mut name, mut chain_ttl, mut found) = (question.into_qname(), u32::MAX, Vec::new());
    for _ in 0..=MAX_ALIASES {
        let mut alias = None;
        for record in records.iter().filter(|record| record.owner() == name) {
            // RFC 2181, section 8: a value with the highest bit set means zero.
            let ttl_secs = Some(record.ttl().as_secs()).filter(|ttl| ttl >> 31 == 0).unwrap_or(0).min(chain_ttl);
            let address = match record.rtype() {
                Rtype::A => record.to_record::<A>().ok().flatten().map(|record| record.data().addr().into()),
                // A socket sends IPv4 packets to an IPv4-mapped address.
                Rtype::AAAA => record.to_record::<Aaaa>().ok().flatten().map(|it| it.data().addr().to_canonical()),
                Rtype::CNAME => {
                    let target = record.to_record::<Cname<_>>().ok().flatten();
                    alias = alias.or(target.map(|record| (record.into_data().into_cname(), ttl_secs)));
                    None
                }
                Rtype::HTTPS | Rtype::SVCB => {
                    let data = record.to_record::<UnknownRecordData<_>>().ok().flatten().map(Record::into_data);
                    let hints = data.and_then(|data| hints(data.data())).unwrap_or_default();
                    found.extend(hints.into_iter().map(|address| Resolved { address, ttl_secs }));
                    None
                }
                _ => None,
            };
            found.extend(address.map(|address| Resolved { address, ttl_secs }));
        }
        match alias {
            Some(alias) if found.is_empty() => (name, chain_ttl) = alias,
            _ => break,
        }
    }
    found
}

/// The name and the type that a message asks for; both empty if it has no readable question.
pub(crate) fn question(bytes: &[u8]) -> (String, String) {
    let question = Message::from_slice(bytes).ok().and_then(|message| message.sole_question().ok());
    question.map(|question| (text(question.qname()), question.qtype().to_string())).unwrap_or_default()
}

/// What the flow of an answer shows of it.
pub(crate) fn summary(bytes: &[u8], latency: Duration) -> DnsAnswer {
    let mut answer = DnsAnswer { latency, ..DnsAnswer::default() };
    let Ok(message) = Message::from_slice(bytes) else { return answer };
    let records: Vec<_> = message.answer().into_iter().flatten().map_while(Result::ok).take(MAX_SHOWN).collect();
    answer.code = message.header().rcode().to_int();
    answer.addresses = addresses(bytes).iter().take(MAX_SHOWN).map(|found| found.address).collect();
    answer.ttl_secs = records.iter().map(|record| record.ttl().as_secs()).min().unwrap_or_default();
    for record in &records {
        let alias = record.to_record::<Cname<_>>().ok().flatten();
        answer.aliases.extend(alias.map(|alias| text(alias.data().cname())));
        let record_type = record.rtype().to_string();
        if !answer.record_types.contains(&record_type) {
            answer.record_types.push(record_type);
        }
    }
    answer
}

/// The addresses in an HTTPS or SVCB record, to which clients may connect without another query (RFC 9460).
fn hints(data: &[u8]) -> Option<Vec<IpAddr>> {
    let record = Svcb::parse(&mut Parser::from_ref(data)).ok().filter(|record| record.priority() != 0)?;
    let ipv4 = record
        .params()
        .iter::<Ipv4Hint<_>>()
        .flatten()
        .flat_map(|hint| hint.iter().map(IpAddr::V4).collect::<Vec<_>>());
    let ipv6 = record
        .params()
        .iter::<Ipv6Hint<_>>()
        .flatten()
        .flat_map(|hint| hint.iter().map(|ip| ip.to_canonical()).collect::<Vec<_>>());
    Some(ipv4.chain(ipv6).collect())
}

/// The answer to a forbidden query. It repeats the question if there is exactly one, and has an OPT record if the query
/// has one (RFC 6891).
pub(crate) fn rejection(query: &[u8], code: RejectCode) -> Option<Vec<u8>> {
    let query = Message::from_slice(query).ok()?;
    let mut builder = MessageBuilder::from_target(Array::<512>::new()).ok()?;
    let header = builder.header_mut();
    header.set_id(query.header().id());
    header.set_qr(true);
    header.set_opcode(query.header().opcode());
    header.set_rd(query.header().rd());
    // glibc takes an empty answer without this bit for that of a broken server.
    header.set_ra(true);
    header.set_rcode(if code == RejectCode::Refused { Rcode::REFUSED } else { Rcode::NXDOMAIN });
    let mut builder = builder.question();
    if let Ok(question) = query.sole_question() {
        builder.push(question).ok()?;
    }
    let mut builder = builder.additional();
    if let Some(asked) = query.opt() {
        let written = builder.opt(|opt| {
            opt.set_udp_payload_size(EDNS_SIZE);
            // RFC 3225.
            opt.set_dnssec_ok(asked.dnssec_ok());
            Ok(())
        });
        written.ok()?;
    }
    Some(builder.as_slice().to_vec())
}

/// A label may contain any byte. All but those of host names become `\DDD`, so a dot within a label cannot make a name
/// look like one of another domain, and no control character reaches a log.
fn text(name: &ParsedName<&[u8]>) -> String {
    let mut text = String::with_capacity(name.compose_len().into());
    for label in name.iter_labels().filter(|label| !label.is_root()) {
        for byte in label.iter() {
            if byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_' {
                text.push(byte.to_ascii_lowercase().into());
            } else {
                let _ = write!(text, "\\{byte:03}");
            }
        }
        text.push('.');
    }
    if text.is_empty() { ".".to_owned() } else { text }
}
