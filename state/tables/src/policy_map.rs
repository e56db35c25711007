//! Table `policy-map`: the policy rules of each identity, as the datapath must have them.
//!
//! All endpoints with the same labels share one set of rows. It is named by their identity. Written by `policy`; read
//! by `datapath` and the API.

use std::sync::Arc;

use model::{Authentication, Direction, NamePattern, NumericIdentity, PortPrefix};
use statedb::Row;

use crate::ProxyPolicy;

/// The key of a policy row.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PolicyKey {
    /// The policy set: the identity of the endpoints it protects.
    pub set: NumericIdentity,
    /// The direction of the packet, seen from the endpoint.
    pub direction: Direction,
    /// The peer's identity or an [aggregate](model::Aggregates); 0 for any.
    pub remote: NumericIdentity,
    /// The protocol and destination ports.
    pub port: PortPrefix,
}

/// Whether packets that match a key are allowed.
#[derive(Debug, Clone, PartialEq)]
pub struct PolicyMapRow {
    /// The packets that this row matches.
    pub key: PolicyKey,
    /// What happens to them.
    pub verdict: PolicyVerdict,
    /// For [`PolicyVerdict::Dns`], the names that may be asked for.
    pub names: Arc<[NamePattern]>,
    /// For [`PolicyVerdict::Http`], what may be sent.
    pub proxy: Option<Arc<ProxyPolicy>>,
    /// The port of the listener that judges that. It is 0 in the rows of an engine without an Envoy to ask.
    pub proxy_port: u16,
    /// What the most specific rule for this peer says about authentication, and how many bits of protocol and port it names.
    /// Of the rows that match a packet, the one with the most bits decides on that.
    pub authentication: Option<(Authentication, u8)>,
    /// The policy objects that caused this row, for explanations. Empty for rows that no policy requested.
    pub derived_from: Arc<[Arc<str>]>,
    /// Set if the policy is too large. Its set then has only two rows, which deny everything, and its endpoints are locked
    /// down.
    pub excess: Option<Excess>,
}

/// In what a policy is too large.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Excess {
    /// It needs this many rows.
    Rows(u32),
    /// Counting its rows was stopped at this number.
    AtLeast(u32),
    /// Too many of its ports and names overlap to count its rows.
    Overlaps,
    /// Too many of its selectors must be compared with too many identities.
    Selectors,
}

impl Excess {
    /// What the policy does, given the rows that fit: `needs 300 map entries, and at most 256 fit`.
    pub fn what(self, max_rows: u32) -> String {
        match self {
            Self::Rows(rows) => format!("needs {rows} map entries, and at most {max_rows} fit"),
            Self::AtLeast(rows) => format!("needs {rows} or more map entries, and at most {max_rows} fit"),
            Self::Overlaps => "has too many different combinations of peers, ports and names".to_owned(),
            Self::Selectors => "has too many selectors that may each match many identities".to_owned(),
        }
    }

    /// How to fix it.
    pub fn remedy(self) -> &'static str {
        match self {
            Self::Rows(_) | Self::AtLeast(_) => "select fewer peers and ports, or raise --bpf-policy-map-max",
            Self::Overlaps => "select fewer peers and ports",
            Self::Selectors => "join selectors, or narrow each by a label or a smaller range",
        }
    }
}

/// What happens to a packet. Of the rows that match it, the one with the last verdict of this list decides.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PolicyVerdict {
    /// It passes.
    Allow,
    /// It goes to Envoy.
    Http,
    /// It goes to the DNS proxy.
    Dns,
    /// It is dropped.
    Deny,
}

impl PolicyVerdict {
    /// Its precedence in the kernel, where the highest wins. The upper three bytes are kept for tiers, as in Cilium.
    pub fn precedence(self) -> u32 {
        match self {
            Self::Allow => 1,
            Self::Http => 0x40,
            Self::Dns => 0x80,
            Self::Deny => 0xff,
        }
    }

    /// Whether its packets go to a proxy.
    pub fn is_redirect(self) -> bool {
        matches!(self, Self::Http | Self::Dns)
    }
}

impl PolicyMapRow {
    /// A row that no policy requested.
    pub fn new(key: PolicyKey, verdict: PolicyVerdict) -> Self {
        let (names, proxy, proxy_port, authentication, derived_from, excess) = Default::default();
        Self { key, verdict, names, proxy, proxy_port, authentication, derived_from, excess }
    }
}

impl Row for PolicyMapRow {
    type Key = PolicyKey;
    const TABLE: &'static str = "policy-map";
    const COLUMNS: &'static [&'static str] =
        &["SET", "POLICY", "DIRECTION", "IDENTITY", "PORT/PROTO", "PRECEDENCE", "DERIVED FROM"];

    fn key(&self) -> PolicyKey {
        self.key
    }

    fn cells(&self) -> Vec<String> {
        vec![
            self.key.set.to_string(),
            format!("{:?}", self.verdict),
            self.key.direction.to_string(),
            self.key.remote.to_string(),
            self.key.port.to_string(),
            format!("{:#x}", self.verdict.precedence()),
            self.derived_from.join(","),
        ]
    }
}
