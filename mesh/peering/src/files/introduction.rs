//! What a cluster says of itself in an invitation or a reply.

use std::path::Path;
use std::str::FromStr;
use std::time::SystemTime;

use anyhow::{Context, Result, anyhow, ensure};
use certificates::{Authorities, authority};
use clustermesh::Own;
use model::{ClusterId, ClusterIdLayout, ClusterName};
use serde::{Deserialize, Serialize};

use crate::Facts;

/// More addresses of one API server than this are an error.
const MAX_ENDPOINTS: usize = 16;

/// The size limit of the authorities. With a certificate and a key they must fit into a value of the cluster's store.
const MAX_AUTHORITIES: usize = 32 << 10;

/// A cluster, the way to its API server, and its request for a certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Introduction {
    pub(crate) cluster_name: String,
    cluster_id: u32,
    max_connected_clusters: u32,
    /// When it was written, in the form of RFC 3339.
    created: String,
    /// The URLs of its API server.
    pub endpoints: Vec<String>,
    pod_ranges: Vec<String>,
    service_ranges: Vec<String>,
    node_addresses: Vec<String>,
    /// The text of its options. Release 0.3.0 neither writes nor reads it, so it is not part of fingerprints and proofs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    options: Option<String>,
    /// Who issued the certificate of its API server.
    pub authority: String,
    pub(crate) certificate_request: String,
}

// === impl Introduction ===

impl Introduction {
    pub(crate) fn new(facts: &Facts, endpoints: &[String], authority: &str, request: String, now: SystemTime) -> Self {
        fn texts(values: &[impl ToString]) -> Vec<String> {
            values.iter().map(ToString::to_string).collect()
        }
        Self {
            cluster_name: facts.own.name.to_string(),
            cluster_id: facts.own.id.get(),
            max_connected_clusters: facts.own.layout.max_clusters(),
            created: crate::records::date(now),
            endpoints: endpoints.to_vec(),
            pod_ranges: texts(&facts.pods),
            service_ranges: texts(&facts.services),
            node_addresses: texts(&facts.nodes),
            options: facts.options.as_ref().map(ToString::to_string),
            authority: authority.to_owned(),
            certificate_request: request,
        }
    }

    /// Checks every field, and returns the cluster.
    ///
    /// # Errors
    ///
    /// With the first field that cannot be used.
    pub fn check(&self, now: SystemTime) -> Result<Facts> {
        fn values<T: FromStr>(field: &str, texts: &[String]) -> Result<Vec<T>> {
            let value = |text: &String| text.parse().map_err(|_| anyhow!("{field}: {text:.60?} is not valid there"));
            texts.iter().map(value).collect()
        }
        let own = Own {
            name: ClusterName::try_new(&self.cluster_name).context("cluster-name")?,
            id: ClusterId::try_new(self.cluster_id).context("cluster-id")?,
            layout: ClusterIdLayout::try_new(self.max_connected_clusters).context("max-connected-clusters")?,
        };
        check_endpoints(&self.endpoints)?;
        ensure!(self.authority.len() <= MAX_AUTHORITIES, "authority: it has more than {MAX_AUTHORITIES} bytes");
        Authorities::parse(Path::new("authority"), self.authority.clone(), now)?;
        authority::check_request(&self.certificate_request).context("certificate-request")?;
        Ok(Facts {
            own,
            pods: values("pod-ranges", &self.pod_ranges)?,
            nodes: values("node-addresses", &self.node_addresses)?,
            services: values("service-ranges", &self.service_ranges)?,
            options: self.options.as_deref().map(str::parse).transpose().context("options")?,
        })
    }

    /// The fields that every release knows.
    pub(super) fn of_first_version(&self) -> Self {
        Self { options: None, ..self.clone() }
    }

    pub(crate) fn created(&self) -> Result<SystemTime> {
        let time = self.created.parse::<jiff::Timestamp>().and_then(SystemTime::try_from).ok();
        time.context("created: it is not a time such as 2026-01-31T12:00:00Z")
    }
}

/// Checks the URLs of another cluster's API server.
///
/// # Errors
///
/// When there are none or too many, or one is not `https://HOST:PORT`.
pub fn check_endpoints(endpoints: &[String]) -> Result<()> {
    let count = endpoints.len();
    ensure!((1..=MAX_ENDPOINTS).contains(&count), "it names {count} endpoints, not 1 to {MAX_ENDPOINTS}");
    let plain = endpoints.iter().find(|endpoint| !endpoint.starts_with("https://"));
    ensure!(plain.is_none(), "endpoint {:?} is not https://", plain.map_or("", String::as_str));
    let client = serde_json::json!({"endpoints": endpoints, "trusted-ca-file": "/"}).to_string();
    kvstore::parse_config(Path::new("its list of endpoints"), &client)?;
    Ok(())
}
