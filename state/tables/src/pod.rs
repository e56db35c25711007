//! Table `pods`: Pod objects, for the labels of local endpoints.
//!
//! Written by `k8s`; read by `endpoint`, and by `loadbalancer` for local redirects.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use model::NamedPort;
use statedb::Row;

use crate::PoolChoice;

/// The fields of a Pod that identity and policy need.
#[derive(Debug, Clone, PartialEq)]
pub struct Pod {
    /// Its namespace.
    pub namespace: Arc<str>,
    /// Its name.
    pub name: Arc<str>,
    /// The UID that the container runtime has for it; `None` if the object has none.
    pub uid: Option<Arc<str>>,
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// Its service account; `default` if the object has none.
    pub service_account: Arc<str>,
    /// The named ports of its containers.
    pub named_ports: Vec<NamedPort>,
    /// The pools from which it gets its addresses.
    pub pools: PoolChoice,
    /// What does not concern its endpoint.
    pub details: PodDetails,
}

/// The fields of a Pod that its CiliumEndpoint, its flows, local redirects and warnings about it need.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct PodDetails {
    /// The UID of the object. That of a static pod differs from the container runtime's.
    pub object_uid: Arc<str>,
    /// Whether it is running with an address of its own, and is not being deleted.
    pub is_on_pod_network: bool,
    /// Whether it has, or once had, an address of its own.
    pub was_connected: bool,
    /// Whether its status says that it is not ready, or it is being deleted.
    pub is_unready: bool,
    /// Its addresses, if it runs on the host's network.
    pub host_ips: Vec<IpAddr>,
    /// Whether a container has a `hostPort`.
    pub has_host_port: bool,
    /// Kind and name of what has made it, such as a Deployment.
    pub workload: Option<(Arc<str>, Arc<str>)>,
}

// === impl Pod ===

impl Pod {
    /// Whether this is the pod that the container runtime knows by this UID, and not another one of the same name, such as
    /// its predecessor. A missing UID matches any.
    pub fn has_uid(&self, uid: Option<&str>) -> bool {
        self.uid.as_deref().zip(uid).is_none_or(|(ours, other)| ours == other)
    }
}

impl Row for Pod {
    /// Namespace and name.
    type Key = (Arc<str>, Arc<str>);
    const TABLE: &'static str = "pods";
    const COLUMNS: &'static [&'static str] = &["NAMESPACE", "NAME", "SERVICE ACCOUNT", "LABELS"];

    fn key(&self) -> Self::Key {
        (Arc::clone(&self.namespace), Arc::clone(&self.name))
    }

    fn cells(&self) -> Vec<String> {
        let labels = self.labels.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>();
        vec![self.namespace.to_string(), self.name.to_string(), self.service_account.to_string(), labels.join(",")]
    }
}
