//! The facts about a machine.

use std::collections::BTreeSet;

use agent::preflight::{Holder, Refusal};
use datapath::Feature;

use super::firewall::Chain;

/// Facts about the machine. An unknown fact is absent, and causes no warning.
#[derive(Debug, Clone, Default)]
pub(super) struct Facts {
    /// Features of the kernel, and permissions of this process.
    pub(super) features: Vec<Feature>,
    /// No BPF file system is mounted at the directory for pins.
    pub(super) bpffs_is_missing: bool,
    /// `CONFIG_` options that are set to `y` or `m`.
    pub(super) kernel_options: Option<BTreeSet<String>>,
    /// Why the agent would refuse its options.
    pub(super) refusals: Vec<Refusal>,
    /// A VXLAN device of another program that uses the tunnel's port.
    pub(super) tunnel_device: Option<String>,
    pub(super) tunnel_port: u16,
    /// Ports in use that other processes of the cluster need, with the programs that use them.
    pub(super) taken: Vec<Taken>,
    /// Kernel parameters are read-only, as in a container.
    pub(super) read_only_sysctls: bool,
    /// The rp_filter setting that udev will apply to new pod interfaces: file and value.
    pub(super) rp_filter: Option<(String, u8)>,
    pub(super) ipv6_disabled: bool,
    /// Whether pods get IPv6 addresses.
    pub(super) ipv6_wanted: bool,
    /// Number of inotify instances of this user, and the limit.
    pub(super) inotify: Option<(usize, usize)>,
    /// Limit of open files per process.
    pub(super) open_files: Option<u64>,
    /// The device that carries the tunnel, and its MTU.
    pub(super) underlay: Option<(String, u32)>,
    pub(super) firewall: Vec<Chain>,
    /// Why the configured store is unusable.
    pub(super) store: Option<String>,
    /// The option that configures the store; empty for the file of an installed host.
    pub(super) store_option: String,
    /// Whether the store will run on this host.
    pub(super) store_is_here: bool,
    /// File names of other CNI plugins' configurations, sorted as runtimes do.
    pub(super) cni_files: Vec<String>,
    /// The directory in which containerd is told to look for plugins, if ours is in none of its directories.
    pub(super) plugin_is_missing_in: Option<String>,
    /// Network devices that Cilium left behind.
    pub(super) leftovers: Vec<String>,
    /// Whether the clock shows a time before the installation of this program.
    pub(super) clock_is_behind: bool,
}

/// A TCP port in use.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Taken {
    pub(super) port: u16,
    /// The process that needs the port.
    pub(super) needed_by: &'static str,
    pub(super) holder: Holder,
}
