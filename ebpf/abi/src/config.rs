//! Values that user space changes while the programs run. Values that never change are rodata globals.

/// Cells of the `config` array (`u64` each).
#[repr(u32)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigCell {
    /// 0: no monitor is connected, so no event is written. Otherwise a [`MonitorLevel`] plus one.
    Monitor = 0,
    /// Time of the agent's last sign of life, in seconds of the monotonic clock.
    AgentAlive = 1,
    /// Incremented after every change of a policy set. Verdicts cached under another number are no longer used.
    PolicyRevision = 2,
    /// 1 while flows are copied from other conntrack or NAT maps. Only a SYN creates the entry of a TCP connection then.
    CopyingFlows = 3,
    /// The port at which the DNS proxy listens, on the loopback addresses.
    DnsProxyPort = 4,
    /// 1 if the map `source_rules` has rows.
    HasSourceRules = 5,
    /// The conntrack tick until which the addresses in the map `announced` are this node's.
    AnnouncesUntil = 6,
    /// 1 if one of the devices in the map `uplinks` is a bridge.
    HasBridge = 7,
    /// 1 while encryption is being turned on: nodes without a row in `encryption_peers` are reached in the clear.
    BeginsEncryption = 8,
    /// The interfaces of the two WireGuard devices, one in each half.
    WireguardDevices = 9,
    /// The conntrack tick until which all packets of the tunnel take its device, and so pass netfilter.
    TunnelDeviceUntil = 10,
    /// Four TCP ports of stores, in network order, which nodes may use in the clear; 0 for none.
    StorePorts = 11,
    /// Four more.
    MoreStorePorts = 12,
    /// 1 if the node itself, like its pods, reaches only known nodes in the ranges of pods.
    HostKeepsToRanges = 13,
}

impl ConfigCell {
    /// Cells of the array; spare ones keep the pinned layout stable.
    pub const COUNT: usize = 16;
}

/// `--monitor-aggregation`: which events are not written.
#[repr(u64)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MonitorLevel {
    /// Every trace point of every packet.
    None = 0,
    /// All but the trace points at which a packet enters the node's programs.
    Low = 1,
    /// Trace events only when conntrack reports: new TCP flags or 5 s since the last report.
    Medium = 2,
    /// The same as medium. In Cilium, the two differ only in TCP flags.
    Maximum = 3,
}
