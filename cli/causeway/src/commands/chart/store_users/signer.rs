//! Answers the pods' requests for certificates.

use std::path::Path;

use anyhow::{Context, Result, bail};
use base64::prelude::{BASE64_STANDARD, Engine};
use bootstrap::files;
use certificates::authority::{Authority, CertifiedKey};
use k8s::{Connection, RequestError};
use serde_json::{Value, json};

use super::REQUESTS;
use super::wanted::{Cluster, Pod};

/// The API server takes it from the token, which is bound to a pod.
const NODE_OF_TOKEN: &str = "authentication.kubernetes.io/node-name";

pub(super) struct Signer<'a> {
    pub(super) connection: &'a Connection,
    pub(super) namespace: &'a str,
    pub(super) authority: Authority,
    pub(super) cluster: &'a Cluster,
}

/// Reads the mounted Secret of the authority. cert-manager has other names for its files than Helm and our issuer.
pub(super) fn read_authority(folder: &Path, own_certificate: &str) -> Result<Authority> {
    for stem in ["ca", "tls"] {
        let read = |extension| files::read(&folder.join(stem).with_extension(extension));
        let Some((certificate, key)) = read("crt")?.zip(read("key")?) else { continue };
        match Authority::load(&CertifiedKey { certificate, key }) {
            Ok(authority) if authority.has_issued(own_certificate) => return Ok(authority),
            _ => {}
        }
    }
    bail!("{} has no key of the authority that has issued root's certificate", folder.display())
}

pub(super) fn is_open(request: &Value) -> bool {
    let mut conditions = request["status"]["conditions"].as_array().into_iter().flatten();
    request["status"]["certificate"].is_null() && conditions.all(|condition| condition["type"] == "Approved")
}

impl Signer<'_> {
    /// Each pod of the store tries this, and the first one counts.
    pub(super) async fn answer(&self, name: &str, request: &Value) -> Result<()> {
        let written = match self.sign(&request["spec"]) {
            Ok(chain) => self.issue(name, request, &chain).await,
            Err(error) => {
                tracing::warn!(request = name, "refused a certificate: {error:#}");
                // Somebody may have approved it by hand, and then it can only fail.
                let (kind, part) = if is_approved(request) { ("Failed", "status") } else { ("Denied", "approval") };
                self.add_condition((name, part), request, kind, &format!("{error:#}")).await.map(drop)
            }
        };
        match written {
            Ok(()) | Err(RequestError::Conflict(_) | RequestError::NotFound(_)) => Ok(()),
            Err(error) => Err(error).with_context(|| format!("answer CertificateSigningRequest {name}")),
        }
    }

    /// The certificate, and behind it the authority's.
    fn sign(&self, spec: &Value) -> Result<String> {
        let user = self.cluster.user_of(&self.sender(spec)?)?;
        let request = BASE64_STANDARD.decode(spec["request"].as_str().unwrap_or_default())?;
        let certificate = self.authority.sign(&String::from_utf8(request)?, &user.name())?;
        Ok(certificate + self.authority.certificate())
    }

    fn sender(&self, spec: &Value) -> Result<Pod> {
        let user = spec["username"].as_str().unwrap_or_default();
        let account = user.strip_prefix(&format!("system:serviceaccount:{}:", self.namespace));
        let account = account.with_context(|| format!("{user} is no service account of {}", self.namespace))?;
        let node = spec["extra"][NODE_OF_TOKEN][0].as_str().context("the token belongs to no pod on a node")?;
        Ok(Pod { account: account.to_owned(), node: node.parse()? })
    }

    async fn issue(&self, name: &str, request: &Value, chain: &str) -> Result<(), RequestError> {
        let approved = match is_approved(request) {
            true => request.clone(),
            false => {
                self.add_condition((name, "approval"), request, "Approved", "it is for the pod's own node").await?
            }
        };
        let status = json!({"certificate": BASE64_STANDARD.encode(chain)});
        self.change((name, "status"), &approved, status).await.map(drop)
    }

    async fn add_condition(
        &self,
        place: (&str, &str),
        request: &Value,
        kind: &str,
        message: &str,
    ) -> Result<Value, RequestError> {
        let mut conditions = request["status"]["conditions"].as_array().cloned().unwrap_or_default();
        conditions.push(json!({"type": kind, "status": "True", "reason": "StoreUser", "message": message}));
        self.change(place, request, json!({"conditions": conditions})).await
    }

    /// Fails if the request has changed since it was read: it may be another one of the same name.
    async fn change(&self, (name, part): (&str, &str), request: &Value, status: Value) -> Result<Value, RequestError> {
        let patch = json!({"metadata": {"resourceVersion": request["metadata"]["resourceVersion"]}, "status": status});
        self.connection.patch(&format!("{REQUESTS}/{name}/{part}"), &patch).await
    }
}

fn is_approved(request: &Value) -> bool {
    request["status"]["conditions"].as_array().into_iter().flatten().any(|condition| condition["type"] == "Approved")
}
