//! Table `mesh-objects`: Kubernetes objects that are exported to other clusters, with the exported fields only.
//!
//! Written by `k8s`. Read by the clustermesh API server and the operator. Agents get the same data from their store.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{EndpointSlice, IpEntry, Labels, NumericIdentity};
use statedb::{Index, Row};

/// An object, by kind, namespace and name.
#[derive(Debug, Clone, PartialEq)]
pub struct MeshObject {
    /// CiliumIdentity, CiliumEndpoint, CiliumEndpointSlice, EndpointSlice or ServiceExport.
    pub kind: &'static str,
    /// Its namespace. For an identity, the namespace of its pods. Empty if there is none.
    pub namespace: Arc<str>,
    /// Its name.
    pub name: Arc<str>,
    /// The exported data.
    pub data: MeshData,
}

/// The exported data of an object.
#[derive(Debug, Clone, PartialEq)]
pub enum MeshData {
    /// An identity number and its labels.
    Identity(NumericIdentity, Labels),
    /// The addresses of one or several pods.
    Ips(Vec<IpEntry>),
    /// Endpoints of a Service. The exporter fills in the cluster's name and ID.
    Slice(Arc<EndpointSlice>),
    /// Offers the Service of the same name to all clusters.
    ServiceExport(ServiceExportSpec),
}

/// The fields of a ServiceExport that are not in its Service.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ServiceExportSpec {
    /// Creation time in seconds since 1970.
    pub created_secs: i64,
    /// Labels for the Service that other clusters create.
    pub labels: BTreeMap<String, String>,
    /// Annotations for the Service that other clusters create.
    pub annotations: BTreeMap<String, String>,
}

impl Row for MeshObject {
    type Key = (&'static str, Arc<str>, Arc<str>);
    const TABLE: &'static str = "mesh-objects";
    const COLUMNS: &'static [&'static str] = &["KIND", "NAMESPACE", "NAME", "SAYS"];
    const INDEXES: &'static [Index<Self>] = &[
        Index { name: "namespace", keys: |row, add| add((&*row.namespace).into()) },
        Index {
            name: "service",
            keys: |row, add| {
                if let MeshData::Slice(slice) = &row.data
                    && let Some(service) = slice.service()
                {
                    add(service.to_string().as_str().into());
                }
            },
        },
        Index {
            name: "identity",
            keys: |row, add| {
                if let MeshData::Identity(number, _) = row.data {
                    add(number.get().into());
                }
            },
        },
    ];

    fn key(&self) -> Self::Key {
        (self.kind, Arc::clone(&self.namespace), Arc::clone(&self.name))
    }

    fn cells(&self) -> Vec<String> {
        let data = match &self.data {
            MeshData::Identity(number, labels) => format!("{number} {labels}"),
            MeshData::Ips(ips) => ips.iter().map(|ip| ip.prefix.to_string()).collect::<Vec<_>>().join(","),
            MeshData::Slice(slice) => format!("{} endpoints", slice.endpoints.len()),
            MeshData::ServiceExport(_) => String::new(),
        };
        vec![self.kind.to_owned(), self.namespace.to_string(), self.name.to_string(), data]
    }
}
