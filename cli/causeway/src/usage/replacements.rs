//! Commands of Cilium's tools that do not exist here, each with its replacement or the reason why there is none.

const NO_FILTER: &str = "there is no filter before the node's own stack";
const NO_NODE_NUMBERS: &str = "nodes have no numbers: `causeway node list` shows them by address";
const FILES: &str =
    "`causeway apply` and `causeway delete` change objects; so do the files in the directory of k8s-manifests";
const BUGTOOL: &str = "`causeway bugtool` packs everything that a bug report needs into one archive";
const THE_AGENT_S_MAP: &str = "the agent alone writes to this map";
const MANY_HOSTS: &str = "`causeway` is about the host that it runs on; --socket-path chooses an agent";

/// Commands with a hint. A row also applies to subcommands; the longest match wins.
pub(super) const INSTEAD: &[(&str, &str)] = &[
    ("bgp route-policies", "`causeway bgp routes` shows what the advertisements make of each route"),
    ("bpf auth flush", THE_AGENT_S_MAP),
    ("bpf config", "`causeway config` shows the options that the agent runs with"),
    ("bpf endpoint delete", THE_AGENT_S_MAP),
    ("bpf fs", "`findmnt /sys/fs/bpf` shows whether the file system is mounted"),
    ("bpf ipcache delete", THE_AGENT_S_MAP),
    ("bpf ipcache update", THE_AGENT_S_MAP),
    (
        "bpf metrics flush",
        "counters only grow: what came between two calls of `causeway bpf metrics list` is their difference",
    ),
    ("bpf multicast", "there is no multicast between nodes"),
    ("bpf nat flush", "translations end with their flows: `causeway bpf nat list` shows them"),
    ("bpf nat retries", "`causeway bpf metrics list` counts the packets for which no port was free"),
    ("bpf nodeid", NO_NODE_NUMBERS),
    ("bpf policy add", THE_AGENT_S_MAP),
    ("bpf policy delete", THE_AGENT_S_MAP),
    ("bpf recorder", "`causeway monitor` shows packets"),
    ("bpf sha", "programs are not kept by their hash"),
    ("bpf srv6", "there is no SRv6"),
    ("bpf tunnel", "`causeway bpf ipcache list` shows the tunnel endpoint behind each address"),
    ("bpf vtep", "there are no tunnels to other endpoints than nodes"),
    ("build-config", "`causeway agent --config-dir` reads a ConfigMap as it is mounted"),
    ("cgroups", "nothing is kept about cgroups"),
    ("clustermesh external-workload", "`causeway join` makes any host one of the cluster"),
    ("clustermesh vm", "`causeway join` makes any host one of the cluster"),
    ("config", "options are read when the agent starts: change its configuration file or ConfigMap, and restart it"),
    ("context", MANY_HOSTS),
    ("debuginfo", BUGTOOL),
    ("encrypt dump-xfrm", "`ip xfrm state` and `ip xfrm policy` show them, `causeway encrypt status` their errors"),
    ("encrypt flush", "the agent removes the states that it no longer needs; to renew all of them, rotate the key"),
    ("endpoint config", "all endpoints of a node have the agent's options: `causeway config` shows them"),
    (
        "endpoint disconnect",
        "`causeway endpoint delete` disconnects what `endpoint add` connected; runtimes do the same for pods",
    ),
    ("endpoint labels", "labels are those of the Pod object, or come with CNI: `causeway endpoint get` shows them"),
    ("endpoint regenerate", "programs are the same for all endpoints, and never built on the node"),
    ("envoy admin", "`causeway envoy` has status, config and metrics"),
    ("features", "`causeway config` shows the agent's options, `causeway metrics list` what it counts"),
    ("fqdn names", "`causeway statedb show fqdn-addresses` shows the patterns that each address matches"),
    ("loadinfo", "`uptime` shows the load of the machine, `causeway status --verbose` what the agent does"),
    ("lrp", "`causeway service list` shows redirected addresses with the type LocalRedirect"),
    ("multicast", "there is no multicast between nodes"),
    ("nodeid", NO_NODE_NUMBERS),
    ("policy delete", FILES),
    ("policy import", FILES),
    ("policy subject-selectors", "`causeway policy get` shows whom each rule is for"),
    ("policy wait", "`causeway endpoint health` says whether the policy of an endpoint is in force"),
    ("prefilter", NO_FILTER),
    ("preflight migrate-identity", "`causeway kvstore migrate` copies a store with its identities"),
    ("preflight validate-cnp", "`kubectl get cnp,ccnp -A -o yaml | causeway policy validate -` checks them"),
    ("recorder", "`causeway monitor` shows packets"),
    ("service delete", FILES),
    ("service update", FILES),
    ("shell", "`causeway statedb show` prints the agent's tables"),
    ("sysdump", "`causeway bugtool --context NAME` collects the diagnostics of all nodes of a Kubernetes cluster"),
    (
        "uninstall",
        "`helm uninstall` on Kubernetes; on a host, `causeway post-uninstall-cleanup` removes what outlives the agent",
    ),
];
