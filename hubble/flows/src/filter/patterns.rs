//! The notations in filters. Errors for single values complete a sentence that begins with the value.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use ipnet::IpNet;
use regex::{RegexSet, RegexSetBuilder};

/// The memory for the regular expressions of one field.
const MAX_COMPILED: usize = 1 << 20;
const PROTOCOLS: [&str; 10] = ["ICMP", "ICMPv4", "ICMPv6", "TCP", "UDP", "SCTP", "VRRP", "IGMP", "DNS", "HTTP"];

/// `NAMESPACE/PREFIX`. An empty part stands for any, and without a slash the namespace is `default`.
#[derive(Clone)]
pub(super) struct Name {
    namespace: String,
    prefix: String,
}

impl Name {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        not_empty(text)?;
        let (namespace, prefix) = text.split_once('/').unwrap_or(("default", text));
        if prefix.contains('/') {
            return Err("is not NAME, NAMESPACE/NAME or NAMESPACE/".to_owned());
        }
        Ok(Self { namespace: namespace.to_owned(), prefix: prefix.to_owned() })
    }

    pub(super) fn matches(&self, namespace: &str, name: &str) -> bool {
        !(namespace.is_empty() && name.is_empty())
            && super::is_or_any(&self.namespace, namespace)
            && name.starts_with(&self.prefix)
    }
}

pub(super) fn not_empty(text: &str) -> Result<String, String> {
    if text.is_empty() { Err("is empty".to_owned()) } else { Ok(text.to_owned()) }
}

pub(super) fn network(text: &str) -> Result<IpNet, String> {
    let parsed = text.parse().ok().or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from));
    parsed.ok_or_else(|| "is no address and no prefix such as 10.0.0.0/8".to_owned())
}

pub(super) fn has_address(network: &IpNet, address: &str) -> bool {
    address.parse::<IpAddr>().is_ok_and(|address| network.contains(&address))
}

pub(super) fn port(text: &str) -> Result<u32, String> {
    text.parse::<u16>().map(u32::from).map_err(|_| "is no number from 0 to 65535".to_owned())
}

pub(super) fn protocol(text: &str) -> Result<&'static str, String> {
    let known = PROTOCOLS.into_iter().find(|name| name.eq_ignore_ascii_case(text));
    known.ok_or_else(|| format!("is none of {}", PROTOCOLS.join(", ")))
}

/// `404`, or its first digits as in `5+`.
pub(super) fn statuses(text: &str) -> Result<RangeInclusive<u32>, String> {
    let (digits, count) = match text.strip_suffix('+') {
        Some(digits) => (digits, if digits.len() == 1 { 100 } else { 10 }),
        None => (text, 1),
    };
    let first = digits.parse::<u16>().ok().map(|number| u32::from(number) * count);
    let first = first.filter(|first| (100..600).contains(first));
    first.map(|first| first..=first + count - 1).ok_or_else(|| "is no HTTP status such as 404 or 5+".to_owned())
}

pub(super) fn expressions(texts: &[String]) -> Result<RegexSet, String> {
    RegexSetBuilder::new(texts).size_limit(MAX_COMPILED).build().map_err(|error| error.to_string())
}

/// Host names in which `*` stands for any characters, dots too.
pub(super) fn hosts(texts: &[String]) -> Result<RegexSet, String> {
    let each = texts.iter().map(|text| Ok(format!("^{}$", wildcard(text)?)));
    expressions(&each.collect::<Result<Vec<_>, String>>()?)
}

/// `CLUSTER/NODE` or `NODE`, with wildcards. An empty part stands for any.
pub(super) fn nodes(texts: &[String]) -> Result<RegexSet, String> {
    let part = |text: &str| if text.is_empty() { Ok("[^/]+".to_owned()) } else { wildcard(text) };
    let each = texts.iter().map(|text| {
        not_empty(text).map_err(|why| format!("a name {why}"))?;
        let (cluster, node) = text.split_once('/').unwrap_or(("", text));
        Ok(format!("^{}/{}$", part(cluster)?, part(node)?))
    });
    expressions(&each.collect::<Result<Vec<_>, String>>()?)
}

fn wildcard(text: &str) -> Result<String, String> {
    let name = text.trim().to_ascii_lowercase();
    let name = name.strip_suffix('.').unwrap_or(&name);
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.*".contains(c);
    if name.is_empty() || name.ends_with('.') || !name.chars().all(is_allowed) {
        return Err(format!("{text:?} is no name of letters, digits, hyphens, underscores, dots and *"));
    }
    Ok(name.replace('.', r"\.").replace('*', "[-._0-9a-z]*"))
}
