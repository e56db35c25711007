//! Counts what the listeners for the pods of each namespace take of Envoy's memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::{HttpPattern, HttpRule, Mismatch, NumericIdentity, ProxyRules};
use tables::{NamespaceLimit, ProxyPolicy};

use super::{Content, Lack};

/// More than it takes, so that the limit for a namespace also leaves ports to others.
const LISTENER: usize = 128 << 10;
const CHAIN_WITH_TLS: usize = 60 << 10;
const ROUTE: usize = 8 << 10;
/// That a header is there takes an expression, once another's value is compared.
const HEADER: usize = 4608;
const PER_BYTE_OF_HEADER: usize = 10;
const PER_BYTE_OF_NAME: usize = 50;
const PER_INSTRUCTION: usize = 36;

pub(super) struct Room {
    pub(super) limit: NamespaceLimit,
    taken: BTreeMap<Arc<str>, usize>,
    /// The namespaces that have given some back.
    pub(super) freed: BTreeSet<Arc<str>>,
}

/// What one listener takes.
pub(super) struct Share {
    /// `None` for endpoints without one, which have no limit.
    pub(super) namespace: Option<Arc<str>>,
    bytes: usize,
}

// === impl Room ===

impl Room {
    pub(super) fn new(limit: NamespaceLimit) -> Self {
        Self { limit, taken: BTreeMap::new(), freed: BTreeSet::new() }
    }

    /// `None` if it fits.
    pub(super) fn lack(&self, share: &Share) -> Option<Lack> {
        let namespace = share.namespace.as_ref().filter(|_| self.limit.is_enforced)?;
        let taken = self.taken.get(namespace).copied().unwrap_or_default();
        (taken + share.bytes > self.limit.bytes()).then(|| Lack::Room(Arc::clone(namespace)))
    }

    pub(super) fn take(&mut self, share: &Share) {
        let Some(namespace) = &share.namespace else { return };
        *self.taken.entry(Arc::clone(namespace)).or_default() += share.bytes;
    }

    pub(super) fn give_back(&mut self, share: &Share) {
        let Some(namespace) = &share.namespace else { return };
        self.taken.entry(Arc::clone(namespace)).and_modify(|taken| *taken -= share.bytes);
        if self.taken.get(namespace) == Some(&0) {
            self.taken.remove(namespace);
        }
        self.freed.insert(Arc::clone(namespace));
    }

    /// The namespaces beyond a limit that is not enforced.
    pub(super) fn exceeded(&self) -> impl Iterator<Item = &Arc<str>> {
        self.taken.iter().filter(|(_, taken)| **taken > self.limit.bytes()).map(|(namespace, _)| namespace)
    }
}

// === impl Share ===

impl Share {
    pub(super) fn of(
        (set, _, _, policy): &Content,
        namespace_of: impl Fn(NumericIdentity) -> Option<Arc<str>>,
    ) -> Self {
        Self { namespace: namespace_of(*set), bytes: memory_of(policy) }
    }
}

/// An estimate in bytes.
fn memory_of(policy: &ProxyPolicy) -> usize {
    let of_rules = |rules: &Arc<ProxyRules>| {
        // Each route has an expression for the server names.
        let names: usize = rules.server_names.iter().map(|name| name.as_str().len() * PER_BYTE_OF_NAME).sum();
        rules.http.iter().map(|rule| memory_of_rule(rule, names)).sum::<usize>()
    };
    let routes: usize = policy.rules.iter().map(of_rules).sum();
    let secure: Vec<&ProxyRules> =
        policy.rules.iter().map(|rules| &**rules).filter(|rules| rules.is_for_tls()).collect();
    let chains: usize = secure.iter().map(|rules| rules.server_names.len().max(1)).sum();
    // Each way to the servers has its own copy of the routes.
    let copies = secure.iter().map(|rules| &rules.originating).collect::<BTreeSet<_>>().len().max(1);
    (routes * copies + chains * CHAIN_WITH_TLS).max(LISTENER)
}

fn memory_of_rule(rule: &HttpRule, of_names: usize) -> usize {
    let instructions: usize = [&rule.method, &rule.path, &rule.host].into_iter().flatten().map(HttpPattern::size).sum();
    let text: usize =
        rule.headers.iter().map(|header| header.name.len() + header.value.as_ref().map_or(0, String::len)).sum();
    // There is a route for each combination of the headers that have an action.
    let actions = rule.headers.iter().filter(|header| header.mismatch != Mismatch::Fail).count();
    let headers = rule.headers.len() * HEADER + text * PER_BYTE_OF_HEADER;
    (ROUTE + of_names + instructions * PER_INSTRUCTION + headers) << actions
}

#[cfg(test)]
mod tests {
    use model::HeaderMatch;

    use super::*;

    /// Envoy grew by 156 MiB for this rule.
    #[test]
    fn each_route_pays_for_each_header() {
        let header = |number: usize| HeaderMatch {
            name: format!("h{number}"),
            value: (number < 6).then(|| "v".to_owned()),
            secret: None,
            mismatch: if number < 6 { Mismatch::Log } else { Mismatch::Fail },
        };
        let rule = HttpRule { headers: (0..566).map(header).collect(), ..HttpRule::default() };
        assert!((156..180).contains(&(memory_of_rule(&rule, 0) >> 20)));
    }
}
