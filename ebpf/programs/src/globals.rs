//! Values that are fixed when a program is loaded. The verifier treats them as constants and removes dead branches.

use aya_ebpf::Global;

macro_rules! globals {
    ($($(#[$doc:meta])* $name:ident: $ty:ty = $default:expr;)*) => {
        $($(#[$doc])* #[unsafe(no_mangle)] pub static $name: Global<$ty> = Global::new($default);)*
    };
}
globals! {
    /// Bytes before the IP header. The programs for devices without an Ethernet header are loaded with 0.
    LINK_HEADER: u32 = crate::family::ETH;
    /// Interface of the tunnel.
    VXLAN_IFINDEX: u32 = 0;
    /// UDP port of the overlay; pods may not send to it.
    TUNNEL_PORT: u16 = 8472;
    /// Addresses of causeway_host.
    ROUTER4: u32 = 0;
    ROUTER6: [u32; 4] = [0; 4];
    /// The node's pod CIDR of each family; a mask of zero: not known. Addresses inside are no
    /// ClusterIPs, addresses outside no local pods (should one be, the stack still leads to it):
    /// that saves every packet a lookup.
    POD_NET4: u32 = 0;
    POD_MASK4: u32 = 0;
    POD_NET6: [u32; 4] = [0; 4];
    POD_MASK6: [u32; 4] = [0; 4];
    /// Sources that a pod sees when a service leads it back to itself.
    LOOPBACK4: u32 = 0;
    LOOPBACK6: [u32; 4] = [0; 4];
    /// 1: unknown addresses have the identity world-ipv4 or world-ipv6; 0: world.
    DUAL_STACK: u8 = 1;
    /// Jiffies to conntrack ticks, and the lives of its entries in ticks; 0 would end flows at once.
    CT_TICK_SHIFT: u32 = 8;
    CT_TCP: u32 = 8000;
    CT_SYN: u32 = 60;
    CT_CLOSE: u32 = 10;
    CT_ANY: u32 = 60;
    /// Likewise for the entries that hold a flow's backend.
    CT_SERVICE_TCP: u32 = 8000;
    CT_SERVICE_ANY: u32 = 60;
    /// Interval at which a flow without new TCP flags is reported to monitors.
    CT_REPORT: u32 = 5;
    /// The first and the last identity of our own cluster.
    FIRST_IDENTITY: u32 = 256;
    LAST_IDENTITY: u32 = 65_535;
    /// 1: policy verdicts are reported, not enforced.
    AUDIT: u8 = 0;
    /// Jiffies a second.
    HZ: u32 = 250;
    /// 1: a client of a service without backends is told so.
    REJECT: u8 = 1;
    /// 1: so is a pod whose own policy denies its packet.
    REJECT_DENIED: u8 = 0;
    /// 0: pods may send with any source address.
    CHECKS_SOURCE: u8 = 1;
    /// 0: packet marks are neither set nor believed, because other software uses their bits.
    MARKS_IDENTITY: u8 = 1;
    /// 1: clients outside of the cluster reach services through this node.
    SERVES_OUTSIDE: u8 = 0;
    /// 1: the node's processes get all services from us; 0: only host ports.
    REPLACES_KUBE_PROXY: u8 = 0;
    /// 1: pods reach the outside with an address of the node.
    MASQUERADE4: u8 = 0;
    MASQUERADE6: u8 = 0;
    /// 1: and other nodes too, where the tunnel is used.
    MASQUERADES_TO_NODES: u8 = 1;
    /// 0: XDP only forwards flows that have begun through the stack.
    XDP_SELECTS: u8 = 1;
    /// The node's network namespace; 0 for the machine's first.
    NETNS_COOKIE: u64 = 0;
    /// Interface and MAC address of causeway_host.
    HOST_IFINDEX: u32 = 0;
    HOST_MAC: [u8; 6] = [0; 6];
    /// Interface of causeway_net.
    NET_IFINDEX: u32 = 0;
    /// The node's source addresses in `host_services`.
    HOST_ALIAS4: u32 = 0;
    HOST_ALIAS6: [u32; 4] = [0; 4];
    /// 1: the network routes packets to the pods of other nodes.
    NATIVE_ROUTING: u8 = 0;
    /// 0: nothing is accepted from the tunnel.
    USES_TUNNEL: u8 = 1;
    /// Entries of a Maglev table.
    MAGLEV_SIZE: u32 = 16_381;
    /// 1: the feature is on.
    DIRECT_RETURN: u8 = 0;
    EGRESS_GATEWAY: u8 = 0;
    HOST_FIREWALL: u8 = 0;
    ENVOY_CONFIG: u8 = 0;
    REFUSES_ENVOY_LOOPS: u8 = 0;
    ANNOUNCES: u8 = 0;
    BANDWIDTH: u8 = 0;
    /// Sets of each flow cache; 0: there is none.
    FLOW_CACHE_SETS: u32 = 0;
    /// 1: the programs write and remove the tunnel's headers.
    ENCAPSULATES: u8 = 0;
    /// The first of the source ports that the tunnel's device uses, and their number.
    TUNNEL_SOURCE_PORTS: [u32; 2] = [32_768, 28_231];
    /// 1: packets go between pods and the node's devices without the host's stack.
    HOST_ROUTING: u8 = 0;
    /// 1: the sockets of pods are given backends too.
    BALANCES_POD_SOCKETS: u8 = 0;
    /// 1: the tunnel is Geneve, not VXLAN.
    GENEVE: u8 = 0;
    /// 1: DSR takes the tunnel, and names the frontend in an option of Geneve.
    GENEVE_OPTION: u8 = 0;
    /// 1: with either of the next two.
    ENCRYPTS: u8 = 0;
    WIREGUARD: u8 = 0;
    IPSEC: u8 = 0;
    /// TCP ports that nodes reach in the clear even with node encryption, in network order; 0 for none.
    CLEAR_PORTS: [u16; 8] = [0; 8];
}
