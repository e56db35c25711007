//! `serviceexports/v1/<cluster>/` to table `remote-exports`.

use std::sync::Arc;

use jiff::Timestamp;
use model::{ClusterId, ClusterName, Service, ServiceName, ServicePort};
use statedb::{Index, Row};
use tables::ServiceExportSpec;
use wire::service_export::{ExportPort, ServiceExport, SessionAffinity};

use crate::{Admitted, ClaimValidator, Decoded, KeyError, Mark, Shared};

/// A service that a remote cluster offers to all clusters through the Multi-Cluster Services API.
#[derive(Debug, Clone, PartialEq)]
pub struct RemoteExport(pub Arc<ServiceExport>);

impl Row for RemoteExport {
    type Key = (ServiceName, ClusterName);
    const TABLE: &'static str = "remote-exports";
    const COLUMNS: &'static [&'static str] = &["SERVICE", "CLUSTER", "SINCE"];
    const INDEXES: &'static [Index<Self>] = &[
        Index { name: "cluster", keys: |row, add| add(row.0.cluster.as_str().into()) },
        Index { name: "service", keys: |row, add| add(row.0.name.to_string().as_str().into()) },
    ];

    fn key(&self) -> Self::Key {
        (self.0.name.clone(), self.0.cluster.clone())
    }

    fn cells(&self) -> Vec<String> {
        vec![self.0.name.to_string(), self.0.cluster.to_string(), self.0.created.to_string()]
    }
}

impl Shared for RemoteExport {
    const RESOURCE: &'static str = "serviceexports";

    fn prefix(source: wire::Source<'_>, cluster: &ClusterName) -> String {
        wire::service_export::prefix(source, cluster)
    }

    fn read(key: &str, name: &str, value: &[u8]) -> Result<Decoded<Self>, KeyError> {
        let export = wire::service_export::decode(key, name, value)?;
        Ok(Decoded::Row(Self(Arc::new(export))))
    }

    fn cluster_id(&self) -> Option<ClusterId> {
        None
    }

    /// It has a name and ports, and no address that could be another one's.
    fn admit(self, _validator: &dyn ClaimValidator) -> Admitted<Self> {
        Ok((self, None))
    }

    /// Nothing of it is in the kernel.
    fn marks(_before: Option<&Self>, _after: Option<&Self>) -> Vec<Mark> {
        Vec::new()
    }
}

/// What our cluster exports for a Service and its ServiceExport; `None` if it has no local endpoints.
pub fn service_export(cluster: &ClusterName, service: &Service, wish: &ServiceExportSpec) -> Option<ServiceExport> {
    let port = |port: &ServicePort| ExportPort {
        name: port.name.clone(),
        protocol: port.proto.to_string(),
        app_protocol: port.app_protocol.clone(),
        port: port.port,
    };
    let affinity = service.traits.client_ip_affinity;
    let created = Timestamp::from_second(wish.created_secs).ok()?;
    (!service.traits.is_external_name).then(|| ServiceExport {
        cluster: cluster.clone(),
        name: service.name.clone(),
        annotations: wish.annotations.clone(),
        labels: wish.labels.clone(),
        created,
        ports: service.ports.iter().map(port).collect(),
        headless: service.headless,
        session_affinity: affinity
            .map_or(SessionAffinity::None, |timeout_secs| SessionAffinity::ClientIp { timeout_secs }),
        ip_families: service.traits.ip_families.clone(),
        internal_traffic_policy: service.traits.internal_traffic_policy.clone(),
        traffic_distribution: service.traits.traffic_distribution.clone(),
    })
}
