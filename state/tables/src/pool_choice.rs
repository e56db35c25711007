//! The address pools that an object's annotations request.

use std::collections::BTreeMap;
use std::sync::Arc;

/// The pools that a Pod or its Namespace requests, by address family.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PoolChoice {
    /// The pool for the IPv4 address.
    pub ipv4: Option<Arc<str>>,
    /// The pool for the IPv6 address.
    pub ipv6: Option<Arc<str>>,
}

impl PoolChoice {
    /// Reads the annotations `ipam.cilium.io/ip-pool` (both families), `ipv4-pool` and `ipv6-pool` (one family each,
    /// takes precedence).
    pub fn from_annotations(annotations: &BTreeMap<String, String>) -> Self {
        let named = |key: &str| annotations.get(&format!("ipam.cilium.io/{key}")).filter(|name| !name.is_empty());
        let of = |key: &str| named(key).or_else(|| named("ip-pool")).map(|name| Arc::from(name.as_str()));
        Self { ipv4: of("ipv4-pool"), ipv6: of("ipv6-pool") }
    }
}
