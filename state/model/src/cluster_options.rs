//! The options that all nodes of a cluster must share, and that the clusters of a mesh must agree on.

use std::collections::{BTreeMap, BTreeSet};
use std::{fmt, str::FromStr};

use crate::{ClusterName, Node};

const ANNOTATION: &str = "causeway/options";

const WIREGUARD: &str = "enable-wireguard";
const IPSEC: &str = "enable-ipsec";
const CLEAR_CLUSTERS: &str = "encryption-clear-clusters";
const CLEAR_PORTS: &str = "node-encryption-clear-ports";
const USUAL_CLEAR_PORTS: &str = "2379,2380,2381,6443,12379,12380";
const PROTOCOL: &str = "tunnel-protocol";
const PORT: &str = "tunnel-port";
const AUTHENTICATION: &str = "mesh-auth-mutual-enabled";

/// Each with its default.
const OF_ENCRYPTION: [(&str, &str); 10] = [
    (WIREGUARD, "false"),
    (IPSEC, "false"),
    ("encrypt-node", "false"),
    (CLEAR_PORTS, USUAL_CLEAR_PORTS),
    ("node-encryption-mesh-ports", "12479"),
    ("enable-encryption-strict-mode-egress", "false"),
    ("enable-encryption-strict-mode-ingress", "false"),
    ("encryption-strict-egress-cidr", ""),
    ("encryption-clear-addresses", ""),
    (CLEAR_CLUSTERS, ""),
];
const OTHERS: [(&str, &str); 4] =
    [(PROTOCOL, "vxlan"), (PORT, "0"), (AUTHENTICATION, "false"), ("mesh-auth-mutual-listener-port", "4250")];

const MAX_TEXT: usize = 16 << 10;

/// Those that differ from their defaults. As text they are `NAME=VALUE`, separated by blanks.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClusterOptions(BTreeMap<&'static str, String>);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("a cluster's options are words of the form NAME=VALUE, of at most {MAX_TEXT} bytes together")]
pub struct InvalidClusterOptions;

// === impl ClusterOptions ===

impl ClusterOptions {
    /// Picks them from all options of an agent.
    pub fn of_agent(all: &BTreeMap<String, String>) -> Self {
        let given = |(name, default): (&'static str, &str)| {
            let words: Vec<&str> = all.get(name)?.split([',', ' ']).filter(|word| !word.is_empty()).collect();
            let value = words.join(",");
            (value != default && is_plain(&value)).then_some((name, value))
        };
        let mut options = Self(OF_ENCRYPTION.into_iter().chain(OTHERS).filter_map(given).collect());
        if options.get(PORT) == Some(options.usual_port()) {
            options.0.remove(PORT);
        }
        options
    }

    /// Each option as all nodes have it, and as it was kept if they differ in it. `None` if they differ, and nothing was kept.
    pub fn in_common(kept: Option<Self>, nodes: &BTreeSet<Self>) -> Option<Self> {
        let Some(first) = nodes.first() else { return kept };
        let Some(kept) = kept else { return (nodes.len() == 1).then(|| first.clone()) };
        let common = |(name, _): (&'static str, &str)| {
            let is_agreed = nodes.iter().all(|node| node.get(name) == first.get(name));
            let source = if is_agreed { first } else { &kept };
            Some((name, source.get(name)?.to_owned()))
        };
        Some(Self(OF_ENCRYPTION.into_iter().chain(OTHERS).filter_map(common).collect()))
    }

    /// The defaults, with WireGuard.
    pub fn wireguard() -> Self {
        Self([(WIREGUARD, "true".to_owned())].into())
    }

    pub fn iter(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.0.iter().map(|(name, value)| (*name, value.as_str()))
    }

    pub fn has_wireguard(&self) -> bool {
        self.get(WIREGUARD) == Some("true")
    }

    pub fn has_ipsec(&self) -> bool {
        self.get(IPSEC) == Some("true")
    }

    pub fn has_mutual_authentication(&self) -> bool {
        self.get(AUTHENTICATION) == Some("true")
    }

    pub fn clear_ports(&self) -> impl Iterator<Item = u16> {
        self.get(CLEAR_PORTS).unwrap_or(USUAL_CLEAR_PORTS).split(',').filter_map(|port| port.parse().ok())
    }

    /// These options, with the encryption of a node that has begun to encrypt before all others have.
    #[must_use]
    pub fn with_encryption_of(mut self, node: &Self) -> Self {
        if self.encryption().is_none() && node.encryption().is_some() {
            for (name, _) in OF_ENCRYPTION {
                self.0.remove(name);
                self.0.extend(node.get(name).map(|value| (name, value.to_owned())));
            }
        }
        self
    }

    /// These options, with the exceptions that a node has now. Otherwise each new host would keep one alive that is being removed.
    #[must_use]
    pub fn with_exceptions_of(mut self, node: &Self) -> Self {
        if node.encryption().is_some() && self.get(CLEAR_CLUSTERS).is_some() {
            self.0.remove(CLEAR_CLUSTERS);
            self.0.extend(node.get(CLEAR_CLUSTERS).map(|value| (CLEAR_CLUSTERS, value.to_owned())));
        }
        self
    }

    /// Why the nodes of two clusters, or two nodes of one, do not fit together. `names` are ours and theirs.
    pub fn conflict(&self, theirs: &Self, [our_name, their_name]: [&ClusterName; 2]) -> Option<OptionConflict> {
        let may_be_clear = match (self.encryption(), theirs.encryption()) {
            (Some(_), None) => self.lets_be_clear(their_name),
            (None, Some(_)) => theirs.lets_be_clear(our_name),
            _ => false,
        };
        if self.encryption() != theirs.encryption() && !may_be_clear {
            let text = |options: &Self| options.encryption().unwrap_or("no encryption").to_owned();
            return Some(OptionConflict {
                subject: ConflictSubject::Encryption,
                ours: text(self),
                theirs: text(theirs),
            });
        }
        let conflict =
            OptionConflict { subject: ConflictSubject::Tunnel, ours: self.tunnel(), theirs: theirs.tunnel() };
        (conflict.ours != conflict.theirs).then_some(conflict)
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    fn encryption(&self) -> Option<&'static str> {
        self.has_wireguard().then_some("WireGuard").or(self.has_ipsec().then_some("IPsec"))
    }

    fn lets_be_clear(&self, cluster: &ClusterName) -> bool {
        self.get(CLEAR_CLUSTERS).is_some_and(|names| names.split(',').any(|name| name == cluster.as_str()))
    }

    fn usual_port(&self) -> &'static str {
        if self.get(PROTOCOL) == Some("geneve") { "6081" } else { "8472" }
    }

    fn tunnel(&self) -> String {
        format!("{} at UDP {}", self.get(PROTOCOL).unwrap_or("vxlan"), self.get(PORT).unwrap_or(self.usual_port()))
    }
}

/// Options of a later release are left out.
impl FromStr for ClusterOptions {
    type Err = InvalidClusterOptions;

    fn from_str(text: &str) -> Result<Self, InvalidClusterOptions> {
        if text.len() > MAX_TEXT {
            return Err(InvalidClusterOptions);
        }
        let pair = |word: &str| {
            let (name, value) = word.split_once('=').filter(|(_, value)| is_plain(value))?;
            Some((name.to_owned(), value.to_owned()))
        };
        let all: Option<_> = text.split_whitespace().map(pair).collect();
        all.as_ref().map(Self::of_agent).ok_or(InvalidClusterOptions)
    }
}

impl fmt::Display for ClusterOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words: Vec<String> = self.iter().map(|(name, value)| format!("{name}={value}")).collect();
        f.write_str(&words.join(" "))
    }
}

/// Values come from other machines, and are written into files and messages.
fn is_plain(value: &str) -> bool {
    value.bytes().all(|byte| byte.is_ascii_alphanumeric() || b",.:/-".contains(&byte))
}

/// What two sides use for the same purpose.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OptionConflict {
    pub subject: ConflictSubject,
    pub ours: String,
    pub theirs: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConflictSubject {
    Encryption,
    Tunnel,
}

// === impl OptionConflict ===

impl OptionConflict {
    pub fn advice(&self) -> &'static str {
        match self.subject {
            ConflictSubject::Encryption => {
                "turn the same encryption on for all nodes; encryption-clear-clusters can exempt a cluster that has none"
            }
            ConflictSubject::Tunnel => "give all nodes the same tunnel-protocol and tunnel-port",
        }
    }
}

// === impl Node ===

impl Node {
    pub fn publish_options(&mut self, options: &ClusterOptions) {
        self.annotations.insert(ANNOTATION.to_owned(), options.to_string());
    }

    /// `None` for Cilium's nodes, and for those of 0.3.0 and before.
    pub fn cluster_options(&self) -> Option<ClusterOptions> {
        self.annotations.get(ANNOTATION)?.parse().ok()
    }

    pub fn conflict_with(&self, other: &Self) -> Option<OptionConflict> {
        self.cluster_options()?.conflict(&other.cluster_options()?, [&self.cluster, &other.cluster])
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn options(text: &str) -> ClusterOptions {
        text.parse().unwrap()
    }

    #[test]
    fn defaults_and_other_options_are_left_out() {
        assert_eq!(options("enable-ipsec=false tunnel-port=8472 mtu=9000").to_string(), "");
        assert_eq!(options("tunnel-protocol=geneve tunnel-port=6081").to_string(), "tunnel-protocol=geneve");
        assert!(options("mesh-auth-mutual-enabled=true").has_mutual_authentication());
        assert_eq!(options("mesh-auth-mutual-listener-port=4251").iter().count(), 1);
        assert_eq!("tunnel-port=1\"x".parse::<ClusterOptions>(), Err(InvalidClusterOptions));
    }

    #[test]
    fn only_an_option_lets_a_clear_cluster_meet_one_that_encrypts() {
        let [east, west] = ["east", "west"].map(|name| name.parse().unwrap());
        let exempting = "enable-wireguard=true encryption-clear-clusters=north,west";
        for (ours, theirs, subject) in [
            ("enable-wireguard=true encrypt-node=true", "enable-wireguard=true", None),
            ("enable-wireguard=true", "", Some(ConflictSubject::Encryption)),
            (exempting, "", None),
            (exempting, "enable-ipsec=true", Some(ConflictSubject::Encryption)),
            (exempting, "tunnel-port=4789", Some(ConflictSubject::Tunnel)),
            ("tunnel-protocol=geneve tunnel-port=8472", "", Some(ConflictSubject::Tunnel)),
        ] {
            let there = options(ours).conflict(&options(theirs), [&east, &west]);
            let back = options(theirs).conflict(&options(ours), [&west, &east]);
            assert_eq!([there, back].map(|it| it.map(|it| it.subject)), [subject; 2], "{ours} and {theirs}");
        }
    }

    #[test]
    fn nodes_that_differ_in_one_option_still_change_the_others() {
        let nodes = ["encrypt-node=true tunnel-port=1", "encrypt-node=true tunnel-port=2"].map(options).into();
        let kept = options("enable-ipsec=true tunnel-port=3");
        assert_eq!(ClusterOptions::in_common(Some(kept), &nodes), Some(options("encrypt-node=true tunnel-port=3")));
        assert_eq!(ClusterOptions::in_common(None, &nodes), None);
    }

    #[test]
    fn one_node_can_add_encryption_but_not_take_it_away() {
        let (clear, encrypting) = (options("tunnel-port=1"), options("enable-wireguard=true"));
        assert_eq!(clear.clone().with_encryption_of(&encrypting), options("enable-wireguard=true tunnel-port=1"));
        assert_eq!(encrypting.clone().with_encryption_of(&clear), encrypting);
    }

    #[test]
    fn an_exception_that_a_node_has_removed_is_not_passed_on() {
        let kept = options("enable-wireguard=true encryption-clear-clusters=east");
        assert_eq!(kept.with_exceptions_of(&ClusterOptions::wireguard()), ClusterOptions::wireguard());
    }

    proptest! {
        #[test]
        fn what_is_read_is_written_back(text in "((tunnel-port|enable-ipsec|x)=?[a-z0-9,= \n\"]{0,6} ){0,4}") {
            if let Ok(read) = text.parse::<ClusterOptions>() {
                prop_assert_eq!(read.to_string().parse(), Ok(read));
            }
        }
    }
}
