//! The commands that fix findings, which differ between plain hosts and Kubernetes.

use api::Layer;

/// Where the examined node runs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Platform {
    Host,
    /// With the namespace in which Causeway is installed.
    Kubernetes(String),
}

/// Exists in every pod with a service account.
const NAMESPACE: &str = "/var/run/secrets/kubernetes.io/serviceaccount/namespace";

impl Platform {
    pub(super) fn here() -> Self {
        let namespace =
            std::fs::read_to_string(NAMESPACE).ok().and_then(|name| cli_support::kubernetes::name(name.trim()).ok());
        namespace.map_or(Self::Host, Self::Kubernetes)
    }

    pub(super) fn restart_agent(&self) -> String {
        match self {
            Self::Host => {
                "systemctl restart causeway-agent    # on that node; `journalctl -u causeway-agent` says why it stopped"
                    .to_owned()
            }
            Self::Kubernetes(namespace) => format!("kubectl -n {namespace} rollout restart daemonset/causeway"),
        }
    }

    pub(super) fn own_store(&self, layer: Layer) -> String {
        match (layer, self) {
            (Layer::Staleness, _) => self.restart("causeway-operator", "causeway-operator", "this cluster"),
            (Layer::Tcp | Layer::Store, Self::Kubernetes(namespace)) => format!(
                "kubectl -n {namespace} get pods -l k8s-app=causeway-store -o wide    # start their nodes, or delete a Node that is \
                 lost for good; nodes must reach the store's port"
            ),
            (Layer::Tcp | Layer::Store, Self::Host) => {
                self.restart("causeway-store", "causeway-store", "this cluster")
                    + "; nodes must reach its port. If it does not start, `journalctl -u causeway-store` says why"
            }
            (_, Self::Host) => {
                "${EDITOR:-vi} /etc/causeway/store-client.yaml    # `causeway troubleshoot kvstore` shows each step"
                    .to_owned()
            }
            (_, Self::Kubernetes(namespace)) => {
                helm(namespace, "etcd.endpoints[0]=URL", "this cluster")
                    + ", or renew the certificates that are named above"
            }
        }
    }

    pub(super) fn remove_node(&self, node: &str, cluster: &str) -> String {
        match self {
            Self::Host => format!(
                "causeway node remove {node}, in {cluster}; if it ran the store, first see \"The first host is gone\" in \
                 docs/troubleshooting.md"
            ),
            Self::Kubernetes(_) => format!("kubectl delete node {node}, in {cluster}"),
        }
    }

    pub(super) fn store_member(&self, problem: &str) -> String {
        match self {
            _ if problem.ends_with("a full disk") => {
                "df -h /var/lib/causeway-store    # on that machine; make room, and the member returns by itself".to_owned()
            }
            _ if problem.contains(kvstore::LOST_FILES) => {
                "causeway kvstore snapshot save FILE    # now; then restart that member and replace it, or restore FILE if no majority \
                 has its files"
                    .to_owned()
            }
            _ if problem.ends_with("which reaches others") => {
                "nft list ruleset    # on both machines: each member must reach the peer port of each other one".to_owned()
            }
            _ if problem.contains("the alarm CORRUPT: replace") => {
                "causeway kvstore member remove ID    # with the ID above; a server then comes back by `causeway join ADDRESS TOKEN --server`"
                    .to_owned()
            }
            _ if problem.contains("cannot save its backups") => {
                "df -h DIR    # on that machine, for the directory above; the store tries again each minute".to_owned()
            }
            _ if problem.contains("cannot ask them") => {
                "date    # on this host: its certificate must be valid by its own clock".to_owned()
            }
            _ if problem.contains("for the alarm") => {
                "causeway kvstore alarm list    # on a server; for NOSPACE make room and run `causeway kvstore alarm disarm`, for \
                 CORRUPT replace that member; member 0 means that too few run to tell which"
                    .to_owned()
            }
            Self::Host if problem.contains(crate::troubleshoot::NO_LEADER) => {
                "causeway recover --dry-run    # on that server, if the others are lost for good; or else start them, let them \
                 reach its peer port, and see that its disk does not hang"
                    .to_owned()
            }
            Self::Host if problem.ends_with("another store") || problem.contains("a second store") => {
                "causeway join ADDRESS TOKEN --server    # on the servers of the store that you give up, after `systemctl stop \
                 causeway-store` there"
                    .to_owned()
            }
            Self::Host => {
                "systemctl restart causeway-store    # on that server, or what `causeway status` says there; if it is lost for good, run `causeway kvstore \
                           member remove NAME` on another, and add a server"
                    .to_owned()
            }
            Self::Kubernetes(namespace) => format!(
                "kubectl -n {namespace} get pods -l k8s-app=causeway-store -o wide    # if that node is lost for good, delete \
                 its Node, and the member is replaced"
            ),
        }
    }

    pub(super) fn remote_store(&self, layer: Layer, own: &str, remote: &str) -> String {
        let connect = match self {
            Self::Host => format!(
                "causeway clustermesh access {own} > {remote}.yaml    # in {remote}; \
                 then here: causeway clustermesh connect {remote}.yaml"
            ),
            Self::Kubernetes(_) => format!(
                "causeway clustermesh connect --context CONTEXT --destination-context OTHER    \
                 # those of {own} and {remote}"
            ),
        };
        let server = self.restart("causeway-apiserver", "clustermesh-apiserver", remote);
        match layer {
            Layer::Tcp => format!("{server}; if it runs, let the nodes of {own} reach its port"),
            Layer::Store => server,
            Layer::Canaries | Layer::Staleness => format!("{server}; its store and its operator must run"),
            Layer::Configuration => self.restart("causeway-operator", "causeway-operator", remote),
            _ => connect,
        }
    }

    /// For a remote cluster whose configuration is refused.
    pub(super) fn renumber(&self, remote: &str) -> String {
        let rule = "it needs a cluster ID of its own, and the same max-connected-clusters as all others";
        match self {
            Self::Host => format!(
                "${{EDITOR:-vi}} /etc/causeway/cluster.yaml    # on the hosts of {remote}, \
                 then restart their units; {rule}"
            ),
            Self::Kubernetes(namespace) => format!(
                "helm upgrade causeway CHART -n {namespace} --reuse-values --set cluster.id=ID    \
                 # in {remote}; {rule}"
            ),
        }
    }

    pub(super) fn mirror(&self) -> String {
        let command = "causeway clustermesh-apiserver kvstoremesh-dbg status";
        match self {
            Self::Host => format!("{command}    # where this cluster's mirror runs"),
            Self::Kubernetes(namespace) => {
                format!("kubectl -n {namespace} exec deployment/clustermesh-apiserver -c kvstoremesh -- {command}")
            }
        }
    }

    pub(super) fn ranges(&self) -> String {
        match self {
            Self::Host => {
                "${EDITOR:-vi} /etc/causeway/operator.yaml    # give one side another cluster-pool-ipv4-cidr, \
                 or its agent another ipv4-range; then add its pods again"
                    .to_owned()
            }
            Self::Kubernetes(namespace) => {
                helm(namespace, "ipam.operator.clusterPoolIPv4PodCIDRList[0]=CIDR", "one of the clusters")
                    + "; then replace its nodes"
            }
        }
    }

    /// Sets an option of all agents of some clusters.
    pub(super) fn set_option(&self, name: &str, value: &str, clusters: &str) -> String {
        match self {
            Self::Host => format!(
                "sed -i -e '$a {name}: {value}' -e '/^{name}:/d' /etc/causeway/agent.yaml && \
                 systemctl restart causeway-agent    # on the nodes of {clusters}"
            ),
            Self::Kubernetes(namespace) => helm(namespace, &format!("extraConfig.{name}={value}"), clusters),
        }
    }

    fn restart(&self, unit: &str, app: &str, cluster: &str) -> String {
        match self {
            Self::Host => format!("systemctl restart {unit}    # on the first host of {cluster}"),
            Self::Kubernetes(namespace) => {
                format!("kubectl -n {namespace} rollout restart deployment/{app}    # in {cluster}")
            }
        }
    }
}

fn helm(namespace: &str, value: &str, clusters: &str) -> String {
    format!("helm upgrade causeway CHART -n {namespace} --reuse-values --set-string '{value}'    # in {clusters}")
}
