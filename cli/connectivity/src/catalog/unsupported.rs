//! Cilium's tests that are never run here, by reason.

pub(super) const TESTS: [(&str, &[&str]); 8] = [
    (
        "this command makes no Secrets, and speaks only plain HTTP between its own pods",
        &[
            "client-egress-l7-set-header",
            "client-egress-l7-connect",
            "client-egress-l7-tls-headers",
            "client-egress-l7-tls-deny-without-headers",
            "client-egress-tls-sni",
            "egress-gateway-with-l7-policy",
            "host-firewall-l7-ingress",
        ],
    ),
    ("agents show no IPsec keys; `ip xfrm state` on a node does", &["ipsec-key-derivation"]),
    ("it needs a router of its own; `causeway bgp peers` shows the sessions", &["bgp-control-plane"]),
    (
        "CIDR rules never match nodes, and DNS names no rules for nodes",
        &["pod-to-node-cidrpolicy", "host-firewall-egress-to-fqdns"],
    ),
    (
        "this command uses two nodes, and the test needs two gateways beside the clients' node",
        &["egress-gateway-multigateway"],
    ),
    ("this command restarts no agent; `causeway chaos` does", &["no-interrupted-connections", "fqdn-restore"]),
    (
        "this command does not test which objects a cluster exports",
        &["clustermesh-endpointslice-sync", "clustermesh-ns-not-global", "clustermesh-ns-not-global-pod-to-pod"],
    ),
    ("this command reads no logs; `causeway status` shows an agent's alarms", &["check-log-errors"]),
];
