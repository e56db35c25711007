//! The options, with Cilium's names where it has them.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use clap::ArgAction::Set;
use datapath::Encryption;
use model::{ClusterName, Defaults, FloatingCover, NewDefault, Prefix};

/// How packets between nodes are encrypted
#[derive(Debug, Clone, clap::Args)]
#[group(id = "encryption")]
pub struct Options {
    /// Encrypt the packets of pods between nodes by WireGuard, on UDP 51871 and, while a key is replaced, 51872
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub enable_wireguard: bool,
    /// Where the kernel has no WireGuard: the program that stands in for it, or `none` if a service of its own runs that
    #[arg(long, default_value = "wireguard-go", value_name = "PROGRAM")]
    pub wireguard_program: PathBuf,
    /// Send each peer an empty packet this often, which keeps the way through a firewall or NAT open; 0s for never
    #[arg(long, default_value = "0s", value_parser = keepalive)]
    pub wireguard_persistent_keepalive: Duration,
    /// With WireGuard: also encrypt what nodes themselves send each other
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub encrypt_node: bool,
    /// Nodes that meet all of these (KEY, !KEY, KEY=VALUE, KEY!=VALUE) do without --encrypt-node
    #[arg(long, default_value = "node-role.kubernetes.io/control-plane", value_name = "SELECTOR", value_parser = NodeSelector::parse)]
    pub node_encryption_opt_out_labels: NodeSelector,
    /// At most 8 TCP ports that --encrypt-node always leaves alone, because a node needs them to learn the keys
    #[arg(long, default_value = "2379,2380,2381,6443,12379,12380", value_name = "PORT,...", value_delimiter = ',')]
    pub node_encryption_clear_ports: Vec<u16>,
    /// TCP ports of clustermesh API servers that no client file of this agent names; two nodes that both have one leave it alone, too
    #[arg(long, default_value = "12479", value_name = "PORT,...", value_delimiter = ',')]
    pub node_encryption_mesh_ports: Vec<u16>,
    /// Encrypt the packets of pods between nodes by IPsec
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub enable_ipsec: bool,
    /// The key for IPsec, the same on all nodes: `ID+ rfc4106(gcm(aes)) HEX 128`
    #[arg(long, value_name = "FILE")]
    pub ipsec_key_file: Option<PathBuf>,
    /// Use a new key in that file without a restart
    #[arg(long, default_value_t = true, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub enable_ipsec_key_watcher: bool,
    /// How long the former key stays in use for nodes that do not have the new one yet
    #[arg(long, default_value = "5m", value_parser = time)]
    pub ipsec_key_rotation_duration: Duration,
    /// Clusters, also this one, whose nodes may be reached in the clear as long as they do not encrypt
    #[arg(long, value_name = "CLUSTER,...", value_delimiter = ',')]
    pub encryption_clear_clusters: Vec<ClusterName>,
    /// Floating addresses of nodes that pods reach in the clear, because they also move to other hosts, or while the store is down
    #[arg(long, value_name = "CIDR,...", value_delimiter = ',')]
    pub encryption_clear_addresses: Vec<Prefix>,
    /// Addresses on or behind this node, such as those of its virtual machines, for which it accepts clear packets of other nodes' pods
    #[arg(long, value_name = "CIDR,...", value_delimiter = ',')]
    pub encryption_clear_destinations: Vec<Prefix>,
    /// Send nothing in the clear to the pods of this cluster's nodes that do not encrypt, whatever else allows it
    #[arg(long, alias = "enable-encryption-strict-mode", default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub enable_encryption_strict_mode_egress: bool,
    /// Accept nothing in the clear from them
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub enable_encryption_strict_mode_ingress: bool,
    /// Ranges of pod addresses, in which pods reach only nodes that are known; they replace the cluster's pool if they cover this node's pods
    #[arg(long, alias = "encryption-strict-mode-cidr", value_name = "CIDR,...", value_delimiter = ',')]
    pub encryption_strict_egress_cidr: Vec<Prefix>,
    /// IPv4 ranges of the cluster's pods, as the operator has them
    #[arg(long, value_name = "CIDR,...", value_delimiter = ',')]
    pub cluster_pool_ipv4_cidr: Vec<Prefix>,
    /// IPv6 ranges of the cluster's pods, as the operator has them
    #[arg(long, value_name = "CIDR,...", value_delimiter = ',')]
    pub cluster_pool_ipv6_cidr: Vec<Prefix>,
}

/// Conditions on the labels of a node: a key, its value if that matters, and whether the node must have it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeSelector(Vec<(String, Option<String>, bool)>);

// === impl Options ===

impl Options {
    /// The encryption that is asked for.
    pub fn kind(&self) -> Result<Option<Encryption>> {
        let ports = self.node_encryption_clear_ports.len();
        ensure!(ports <= 8, "--node-encryption-clear-ports has {ports} ports, but at most 8 are possible");
        ensure!(self.enable_wireguard || !self.encrypt_node, "--encrypt-node needs --enable-wireguard");
        Ok(match (self.enable_wireguard, self.enable_ipsec) {
            (true, true) => bail!("--enable-wireguard and --enable-ipsec exclude each other: choose one"),
            (true, false) => Some(Encryption::Wireguard),
            (false, true) if self.ipsec_key_file.is_none() => bail!("--enable-ipsec needs --ipsec-key-file"),
            (false, true) => Some(Encryption::Ipsec),
            (false, false) if self.is_strict() => {
                bail!("the strict mode of encryption needs --enable-wireguard or --enable-ipsec")
            }
            (false, false) => None,
        })
    }

    pub(crate) fn is_strict(&self) -> bool {
        self.enable_encryption_strict_mode_egress || self.enable_encryption_strict_mode_ingress
    }

    /// IPsec with native routing covers no address of a node.
    pub fn floating_cover(&self, defaults: Defaults, is_native: bool) -> FloatingCover {
        let covers_nodes = self.enable_wireguard || (self.enable_ipsec && !is_native);
        if covers_nodes && (self.enable_encryption_strict_mode_egress || defaults.have(NewDefault::ClearOnlyByOption)) {
            FloatingCover::AllExcept(self.encryption_clear_addresses.clone())
        } else {
            FloatingCover::None
        }
    }

    pub fn apply(&self, config: &mut datapath::Config) -> Result<()> {
        config.encryption = self.kind()?;
        config.clear_ports.iter_mut().zip(&self.node_encryption_clear_ports).for_each(|(slot, port)| *slot = *port);
        Ok(())
    }

    /// The options of these words, for benchmarks and tests.
    pub fn of_words(words: &[&str]) -> Result<Self> {
        let command = <Self as clap::Args>::augment_args(clap::Command::new("agent").no_binary_name(true));
        Ok(clap::FromArgMatches::from_arg_matches(&command.try_get_matches_from(words)?)?)
    }
}

// === impl NodeSelector ===

impl NodeSelector {
    fn parse(text: &str) -> Result<Self, String> {
        let is_plain = |word: &str| word.chars().all(|c| c.is_ascii_alphanumeric() || "-_./".contains(c));
        let condition = |part: &str| {
            let (key, value, is_wanted) = match (part.split_once("!="), part.split_once('=')) {
                (Some((key, value)), _) => (key, Some(value), false),
                (None, Some((key, value))) => (key, Some(value.strip_prefix('=').unwrap_or(value)), true),
                (None, None) => part.strip_prefix('!').map_or((part, None, true), |key| (key, None, false)),
            };
            let (key, value) = (key.trim(), value.map(str::trim));
            match !key.is_empty() && is_plain(key) && value.is_none_or(is_plain) {
                true => Ok((key.to_owned(), value.map(str::to_owned), is_wanted)),
                false => Err(format!("{part:?} is none of KEY, !KEY, KEY=VALUE and KEY!=VALUE")),
            }
        };
        text.split(',')
            .map(str::trim)
            .filter(|part| !part.is_empty())
            .map(condition)
            .collect::<Result<_, _>>()
            .map(Self)
    }

    /// An empty selector matches no node.
    pub(crate) fn matches(&self, labels: &BTreeMap<String, String>) -> bool {
        let has =
            |key, value: &Option<String>| labels.get(key).is_some_and(|it| value.as_ref().is_none_or(|v| v == it));
        !self.0.is_empty() && self.0.iter().all(|(key, value, is_wanted)| has(key, value) == *is_wanted)
    }
}

fn time(text: &str) -> Result<Duration, String> {
    runtime::duration(text).ok_or_else(|| format!("{text:?} is not a duration such as 5m or 25s"))
}

fn keepalive(text: &str) -> Result<Duration, String> {
    let is_possible = |time: &Duration| time.subsec_nanos() == 0 && time.as_secs() <= u16::MAX.into();
    Some(time(text)?).filter(is_possible).ok_or_else(|| "it is whole seconds, at most 65535".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_that_would_protect_nothing_are_refused() {
        for (words, part) in [
            ("--enable-wireguard --enable-ipsec", "exclude each other"),
            ("--enable-ipsec", "needs --ipsec-key-file"),
            ("--encrypt-node --enable-ipsec --ipsec-key-file=k", "needs --enable-wireguard"),
            ("--enable-encryption-strict-mode", "strict mode"),
            ("--node-encryption-clear-ports=1,2,3,4,5,6,7,8,9", "at most 8"),
            ("--node-encryption-opt-out-labels=a(b)", "none of KEY"),
            ("--wireguard-persistent-keepalive=500ms", "whole seconds"),
        ] {
            let error = Options::of_words(&Vec::from_iter(words.split(' '))).and_then(|it| it.kind()).unwrap_err();
            assert!(error.to_string().contains(part), "{words}: {error}");
        }
    }

    #[test]
    fn a_node_opts_out_if_it_meets_every_condition() {
        let labels = [("role".to_owned(), "store".to_owned())].into();
        for (text, matches) in [
            ("role", true),
            ("role==store, !x", true),
            ("role!=store", false),
            ("x!=y", true),
            ("role,x", false),
            ("", false),
        ] {
            assert_eq!(NodeSelector::parse(text).unwrap().matches(&labels), matches, "{text}");
        }
    }
}
