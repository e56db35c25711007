//! Cilium's options for features that Causeway lacks, with the reason or the alternative.

/// The values that enable a feature.
pub(super) enum Wish {
    /// All values except "off".
    On,
    /// All values except these.
    OtherThan(&'static [&'static str]),
}

use Wish::{On, OtherThan};

const NO_KUBERNETES: &str =
    "this process does not read the Kubernetes API: set k8s-manifests to a directory of its objects";
const OWN_ROUTERS: &str = "a node's router has the first address of the node's range";

/// Options, the values that enable the feature, and the message.
pub(super) const LACKING: &[(&str, Wish, &str)] = &[
    // Encryption
    ("enable-ztunnel", On, "there is no ztunnel, so nothing is encrypted by it: use the option enable-wireguard"),
    // Datapath
    ("tunnel-source-port-range", OtherThan(&["0-0", ""]), "the kernel chooses the tunnel's source ports"),
    ("enable-ipv4", OtherThan(&["true", "t", "1"]), "pods have IPv4 wherever an IPv4 range is given: give none"),
    ("egress-masquerade-interfaces", On, "the option devices says where packets are masqueraded"),
    ("enable-remote-node-masquerade", On, "packets to nodes are never masqueraded"),
    ("enable-nat46x64-gateway", On, "there is no gateway between IPv4 and IPv6"),
    ("enable-vtep", On, "there are no tunnels to other endpoints than nodes"),
    ("enable-xdp-prefilter", On, "there is no filter before the node's own stack"),
    ("multicast-enabled", On, "there is no multicast between nodes"),
    ("cni-chaining-mode", On, "the option read-cni-conf adds further plugins, such as portmap"),
    // Services
    ("enable-node-port", On, "the option kube-proxy-replacement serves node ports"),
    ("bpf-lb-source-range-all-types", On, "source ranges apply to the addresses of load balancers alone"),
    ("enable-l2-pod-announcements", On, "only addresses of Services are announced to the local network"),
    // Policy and identities
    ("identity-management-mode", OtherThan(&["agent", ""]), "agents allocate identities, not the operator"),
    ("enable-k8s-cluster-network-policy", On, "ClusterNetworkPolicy objects are not enforced"),
    ("enable-non-default-deny-policies", OtherThan(&["true"]), "enableDefaultDeny of policies always takes effect"),
    ("enable-well-known-identities", On, "there are no well-known identities"),
    ("label-prefix-file", On, "the option labels says which labels count"),
    ("policy-cidr-match-mode", On, "rules with CIDRs never mean nodes or pods"),
    ("enable-standalone-dns-proxy", On, "the DNS proxy runs in the agent"),
    ("dns-policy-unload-on-shutdown", On, "DNS rules stay in force while the agent is down"),
    ("tofqdns-pre-cache", On, "the DNS cache has only what pods have resolved"),
    ("static-cnp-path", On, "policies are read from the directory in k8s-manifests"),
    // Kubernetes
    ("k8s-api-server-urls", On, NO_KUBERNETES),
    ("k8s-kubeconfig-path", On, NO_KUBERNETES),
    ("k8s-require-ipv4-pod-cidr", On, "the option ipam says where the ranges of nodes come from"),
    ("k8s-require-ipv6-pod-cidr", On, "the option ipam says where the ranges of nodes come from"),
    ("auto-create-cilium-pod-ip-pools", On, "pools are CiliumPodIPPool objects in k8s-manifests"),
    // Observability
    ("hubble-drop-events", On, "drops do not become Events of Kubernetes: `causeway hubble observe` shows them"),
    ("log-driver", On, "logs go to the standard error alone"),
    ("agent-health-port", OtherThan(&["9879", ""]), "the address is in the option agent-health-addr"),
    ("local-router-ipv4", On, OWN_ROUTERS),
    ("local-router-ipv6", On, OWN_ROUTERS),
];
