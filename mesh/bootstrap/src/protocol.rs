//! Request and response of a joining host. Neither side trusts the other yet, so everything is checked.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use certificates::authority::fingerprint;
use clustermesh::Own;
use model::{ClusterId, ClusterIdLayout, ClusterName, ClusterOptions, Defaults};
use rustls::pki_types::{CertificateDer, pem::PemObject};
use serde::{Deserialize, Serialize};

use crate::config_files::Features;
use crate::own_etcd::Credentials;

/// Path of the join request.
pub(crate) const PATH: &str = "/v1/join";
/// Path at which the secret for servers gets a [`ServerKit`](crate::ServerKit). The request is the same, and so far only its
/// secret and name count.
pub(crate) const SERVER_PATH: &str = "/v1/server";
/// Path at which a host that comes from another store names that one's members, in the header [`FORMER_MEMBERS`]. The request is
/// the same, with the secret for hosts.
pub(crate) const FORMER_MEMBERS_PATH: &str = "/v1/former-members";
/// Their addresses, separated by commas.
pub(crate) const FORMER_MEMBERS: &str = "causeway-former-members";
/// Maximum size of a response. That one has the list of all hosts twice, and the other may have a bundle of authorities.
pub(crate) const MAX_ANSWER: usize = 4 << 20;

/// Headers of the request, because earlier releases refuse further fields: the address with which the host's agent will
/// register, and whether it has `--take-over`.
pub(crate) const NODE_ADDRESS: &str = "causeway-node-address";
pub(crate) const TAKE_OVER: &str = "causeway-take-over";

/// Maximum size of a request.
pub(crate) const MAX_BODY: usize = 32 << 10;

/// Maximum number of store endpoints that are accepted.
pub(crate) const MAX_ENDPOINTS: usize = 16;

/// `POST /v1/join`.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(crate) struct Request {
    pub(crate) secret: String,
    pub(crate) node_name: String,
    /// PEM.
    pub(crate) certificate_request: String,
}

/// What a host needs to be a member of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Answer {
    /// Certificate of the authority, PEM.
    pub(crate) authority: String,
    /// Certificate of the host, PEM.
    pub(crate) certificate: String,
    /// Certificate of the host for Hubble's relays, PEM; earlier releases send none. It is for the same key, because they also
    /// refuse a request with further fields.
    #[serde(default)]
    pub(crate) hubble_certificate: Option<String>,
    pub(crate) cluster_name: String,
    pub(crate) cluster_id: u32,
    pub(crate) max_connected_clusters: u32,
    /// Endpoints of the cluster's store.
    pub(crate) endpoints: Vec<String>,
    #[serde(default)]
    pub(crate) features: Features,
    /// The release whose defaults the server has; earlier releases send none.
    #[serde(default)]
    pub(crate) defaults_of: Option<String>,
    /// The text of the cluster's options; earlier releases send none.
    #[serde(default)]
    pub(crate) options: String,
    /// If the store is an etcd of the cluster's owner.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) etcd: Option<Credentials>,
}

/// Response to a host that is refused.
#[derive(Serialize, Deserialize)]
pub(crate) struct Refusal {
    pub(crate) error: String,
}

// === impl Answer ===

impl Answer {
    pub(crate) fn defaults(&self) -> Result<Defaults> {
        match (&self.defaults_of, &self.hubble_certificate) {
            (Some(release), _) => Ok(Defaults::nearest(release.parse().context("understand the cluster's defaults")?)),
            (None, Some(_)) => Ok(Defaults::V0_3),
            (None, None) => Ok(Defaults::V0_2),
        }
    }

    pub(crate) fn options(&self) -> Result<ClusterOptions> {
        Ok(self.options.parse()?)
    }

    /// Checks everything that needs no files, and returns the cluster.
    pub(crate) fn check(&self, pin: &str) -> Result<Own> {
        let mut authorities = CertificateDer::pem_slice_iter(self.authority.as_bytes());
        let authority = authorities.next().and_then(Result::ok);
        let is_pinned = authority.is_some_and(|der| fingerprint(&der) == pin) && authorities.next().is_none();
        ensure!(is_pinned, "the authority that it sent is not that of the token");
        let own = Own {
            name: ClusterName::try_new(&self.cluster_name)?,
            id: ClusterId::try_new(self.cluster_id)?,
            layout: ClusterIdLayout::try_new(self.max_connected_clusters)?,
        };
        own.check()?;
        self.defaults()?;
        self.options()?;
        let count = self.endpoints.len();
        ensure!(
            (1..=MAX_ENDPOINTS).contains(&count),
            "it names {count} endpoints of the store, not 1 to {MAX_ENDPOINTS}"
        );
        for endpoint in &self.endpoints {
            let is_plain_etcd = self.etcd.is_some() && endpoint.starts_with("http://");
            ensure!(
                endpoint.starts_with("https://") || is_plain_etcd,
                "the store's endpoint {endpoint:?} is not https://"
            );
        }
        let text = serde_json::json!({"endpoints": self.endpoints, "trusted-ca-file": "/"}).to_string();
        kvstore::parse_config(Path::new("the answer"), &text).context("the store's endpoints cannot be used")?;
        Ok(own)
    }
}

#[cfg(test)]
mod tests {
    use certificates::authority::Authority;

    use super::*;

    #[test]
    fn an_answer_is_believed_only_as_a_whole() {
        let (authority, made) = Authority::create("alpha").unwrap();
        let pin = fingerprint(&CertificateDer::from_pem_slice(made.certificate.as_bytes()).unwrap());
        let good = Answer {
            authority: authority.certificate().to_owned(),
            certificate: String::new(),
            hubble_certificate: None,
            cluster_name: "alpha".to_owned(),
            cluster_id: 7,
            max_connected_clusters: 255,
            endpoints: vec!["https://192.0.2.1:2379".to_owned()],
            features: Features::default(),
            defaults_of: None,
            options: String::new(),
            etcd: None,
        };
        assert_eq!(good.check(&pin).unwrap().name.as_str(), "alpha");
        let of_0_3 = Answer { hubble_certificate: Some(String::new()), ..good.clone() };
        let of_later = Answer { defaults_of: Some("7.0.0".to_owned()), ..good.clone() };
        assert_eq!([&good, &of_0_3, &of_later].map(|answer| answer.defaults().unwrap()), Defaults::ALL);
        let check = |change: &dyn Fn(&mut Answer), part: &str| {
            let mut answer = good.clone();
            change(&mut answer);
            let error = format!("{:#}", answer.check(&pin).unwrap_err());
            assert!(error.contains(part), "{part}: {error}");
        };
        let (other, _) = Authority::create("alpha").unwrap();
        check(&|answer| answer.authority = other.certificate().to_owned(), "not that of the token");
        check(&|answer| answer.authority.push_str(other.certificate()), "not that of the token");
        check(&|answer| answer.cluster_name = "../alpha".to_owned(), "../alpha");
        check(&|answer| answer.cluster_id = 256, "256");
        check(&|answer| answer.defaults_of = Some("../x".to_owned()), "the cluster's defaults");
        check(&|answer| answer.endpoints.clear(), "0 endpoints");
        check(&|answer| answer.endpoints = vec!["http://192.0.2.1:2379".to_owned()], "is not https://");
        check(&|answer| answer.endpoints = vec!["https://a b".to_owned()], "endpoint");
        check(&|answer| answer.endpoints = vec!["https://a:1".to_owned(); 17], "17 endpoints");
    }
}
