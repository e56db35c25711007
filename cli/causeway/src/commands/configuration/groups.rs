//! The headings of options, and examples for options without a default.

/// Headings in order. Each has the names of its options, or prefixes such as `ipam*`. The first match counts.
const GROUPS: &[(&str, &[&str])] = &[
    ("This cluster", &["cluster-name", "cluster-id", "max-connected-clusters"]),
    (
        "This node",
        &[
            "node-name",
            "devices",
            "ipv4-node",
            "ipv6-node",
            "underlay-protocol",
            "tunnel-port",
            "routing-mode",
            "auto-direct-node-routes",
            "direct-routing-*",
            "mtu",
            "enable-tcx",
            "enable-identity-mark",
            "take-over",
            "node-ips",
            "remount-sysctls",
            "allow-cluster-change",
            "cni-exclusive",
        ],
    ),
    ("Key-value store", &["kvstore", "kvstore-*", "enable-heartbeat"]),
    (
        "Kubernetes objects",
        &[
            "k8s-*",
            "enable-k8s",
            "annotate-k8s-node",
            "disable-endpoint-crd",
            "cilium-pod-labels",
            "agent-not-ready-taint-key",
            "remove-cilium-node-taints",
            "set-cilium-is-up-condition",
        ],
    ),
    (
        "Masquerading",
        &["*-masquerade", "*-native-routing-cidr", "enable-ip-masq-agent", "ip-masq-*", "enable-egress-gateway"],
    ),
    ("Tracked flows", &["bpf-ct-*", "bpf-nat-*", "bpf-map-*"]),
    ("Addresses of pods", &["ipam*", "ipv4-*", "ipv6-*", "cluster-pool-*", "nodes-gc-interval"]),
    (
        "Policy and identities",
        &[
            "enable-policy",
            "enable-k8s-networkpolicy",
            "enable-host-firewall",
            "enable-source-ip-verification",
            "policy-*",
            "bpf-policy-map-max",
            "allow-localhost",
            "labels",
            "fixed-identity-*",
            "identity-*",
        ],
    ),
    ("DNS proxy", &["tofqdns-*"]),
    ("Envoy", &["enable-l7-proxy", "external-envoy-proxy", "envoy-*", "proxy-prometheus-port", "http-*"]),
    ("Names of Services", &["enable-service-dns", "service-dns-*"]),
    ("Hubble's exporters", &["hubble-export-*", "hubble-flowlogs-*"]),
    ("Hubble's metrics", &["hubble-metrics*", "hubble-dynamic-metrics-*"]),
    ("Hubble", &["enable-hubble", "hubble-*"]),
    ("Reading nodes", &["peer-service", "tls-hubble-*", "disable-client-tls", "retry-timeout"]),
    (
        "Serving flows",
        &["listen-address", "ui-*", "tls-relay-*", "disable-server-tls", "sort-buffer-*", "remote-flows-*"],
    ),
    (
        "Serving other clusters",
        &[
            "listen-*",
            "cert-file",
            "key-file",
            "trusted-ca-file",
            "client-crl-file",
            "allow-insecure-listener",
            "cluster-users-*",
            "mesh-pki-dir",
        ],
    ),
    (
        "Services and other clusters",
        &[
            "clustermesh-*",
            "kvstoremesh*",
            "enable-service-topology",
            "kube-proxy-replacement*",
            "enable-host-port",
            "nodeport-addresses",
            "default-lb-service-ipam",
            "cgroup-root",
            "bpf-lb-*",
            "enable-l2-announcements",
            "l2-*",
            "enable-health-check-nodeport",
            "service-no-backend-response",
            "*-ready-timeout",
            "disable-drain-*",
        ],
    ),
    (
        "Files and sockets",
        &["config", "*-dir", "socket-path", "join-listen-addr", "bpf-*", "write-cni-*", "read-cni-*"],
    ),
    (
        "Health, metrics and logs",
        &[
            "*-addr",
            "metrics-listen-address",
            "enable-health-checking",
            "enable-endpoint-health-checking",
            "cluster-health-port",
            "health-*",
            "connectivity-probe-*",
            "log-*",
            "debug",
            "monitor-*",
        ],
    ),
];

/// The heading for all other options.
pub(super) const OTHER: &str = "Other options";

/// Example values, for options without a default.
const EXAMPLES: &[(&str, &str)] = &[
    ("cert-file", "/etc/causeway/pki/apiserver.crt"),
    ("client-crl-file", "/etc/causeway/pki/revoked.crl"),
    ("cluster-pool-ipv4-cidr", "10.1.0.0/16"),
    ("cluster-pool-ipv6-cidr", "fd00:1::/104"),
    ("clustermesh-config", "/etc/causeway/mesh"),
    ("data-dir", "/var/lib/causeway/clustermesh-apiserver"),
    ("devices", "eth0"),
    ("enable-k8s", "true"),
    ("ipam", "cluster-pool"),
    ("kube-proxy-replacement-healthz-bind-address", "0.0.0.0:10256"),
    ("nodeport-addresses", "192.0.2.0/24"),
    ("node-ips", "192.0.2.1"),
    ("ipv4-native-routing-cidr", "10.0.0.0/8"),
    ("ipv4-node", "192.0.2.1"),
    ("ipv4-range", "10.1.1.0/24"),
    ("ipv6-native-routing-cidr", "fd00::/8"),
    ("ipv6-node", "2001:db8::1"),
    ("ipv6-range", "fd00:1:1::/112"),
    ("k8s-api-server-urls", "https://192.0.2.1:6443"),
    ("k8s-files", "secret/kube-system/causeway-remote-clusters"),
    ("k8s-files-dir", "/etc/causeway/mesh"),
    ("k8s-files-volumes", "/etc/causeway/volumes"),
    ("k8s-kubeconfig-path", "/etc/causeway/kubeconfig"),
    ("k8s-manifests", "/etc/causeway/manifests"),
    ("lib-dir", "/var/lib/causeway"),
    ("key-file", "/etc/causeway/pki/apiserver.key"),
    ("kvstore-opt", "etcd.config=/etc/causeway/store-client.yaml"),
    ("listen-metrics-urls", "http://127.0.0.1:2382"),
    ("log-opt", "format=json"),
    ("mesh-pki-dir", "/etc/causeway/pki"),
    ("node-name", "node-1"),
    ("operator-prometheus-serve-addr", "127.0.0.1:9963"),
    ("prometheus-serve-addr", "127.0.0.1:9962"),
    ("read-cni-conf", "/etc/causeway/cni.conflist"),
    ("trusted-ca-file", "/etc/causeway/pki/ca.crt"),
    ("config", "/etc/causeway/cluster.yaml"),
    ("write-cni-conf-when-ready", "/etc/cni/net.d/05-causeway.conflist"),
    ("cluster-name", "alpha"),
    ("health-listen-address", "127.0.0.1:4222"),
    ("hubble-redact-http-headers-allow", "traceparent"),
    ("hubble-redact-http-headers-deny", "x-forwarded-for"),
    ("hubble-allow-clusters", "beta"),
    ("hubble-dynamic-metrics-config-path", "/etc/causeway/hubble-metrics.yaml"),
    ("hubble-event-queue-size", "65536"),
    ("hubble-export-allowlist", "{\"verdict\":[\"DROPPED\"]}"),
    ("hubble-export-denylist", "{\"protocol\":[\"icmp\"]}"),
    ("hubble-export-fieldaggregate", "source.namespace"),
    ("hubble-export-fieldmask", "verdict"),
    ("hubble-export-file-path", "/var/log/causeway/flows.log"),
    ("hubble-flowlogs-config-path", "/etc/causeway/flowlogs.yaml"),
    ("hubble-listen-address", "0.0.0.0:4244"),
    ("hubble-metrics", "drop"),
    ("hubble-metrics-server", "127.0.0.1:9965"),
    ("hubble-metrics-server-tls-cert-file", "/etc/causeway/pki/metrics.crt"),
    ("hubble-metrics-server-tls-client-ca-files", "/etc/causeway/pki/ca.crt"),
    ("hubble-metrics-server-tls-key-file", "/etc/causeway/pki/metrics.key"),
    ("hubble-monitor-events", "drop"),
    ("hubble-socket-path", "/var/run/causeway/hubble.sock"),
    ("hubble-tls-cert-file", "/etc/causeway/pki/hubble.crt"),
    ("hubble-tls-client-ca-files", "/etc/causeway/pki/ca.crt"),
    ("hubble-tls-key-file", "/etc/causeway/pki/hubble.key"),
    ("metrics-listen-address", "127.0.0.1:9966"),
    ("peer-service", "192.0.2.1:4244"),
    ("tls-hubble-client-cert-file", "/etc/causeway/pki/client.crt"),
    ("tls-hubble-client-key-file", "/etc/causeway/pki/client.key"),
    ("tls-hubble-server-ca-files", "/etc/causeway/pki/ca.crt"),
    ("tls-relay-client-ca-files", "/etc/causeway/pki/ca.crt"),
    ("tls-relay-server-cert-file", "/etc/causeway/pki/relay.crt"),
    ("tls-relay-server-key-file", "/etc/causeway/pki/relay.key"),
];

/// The headings, in order.
pub(super) fn headings() -> impl Iterator<Item = &'static str> {
    GROUPS.iter().map(|(heading, _)| *heading).chain([OTHER])
}

/// Returns the heading of an option.
pub(super) fn heading(option: &str) -> &'static str {
    let matches = |pattern: &&str| match (pattern.strip_suffix('*'), pattern.strip_prefix('*')) {
        (Some(start), _) => option.starts_with(start),
        (_, Some(end)) => option.ends_with(end),
        _ => option == *pattern,
    };
    GROUPS.iter().find(|(_, options)| options.iter().any(matches)).map_or(OTHER, |(heading, _)| heading)
}

/// An example value for an option without a default.
pub(super) fn example(option: &str) -> Option<&'static str> {
    EXAMPLES.iter().find(|(name, _)| *name == option).map(|(_, value)| *value)
}
