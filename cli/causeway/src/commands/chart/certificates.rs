//! Issues the chart's certificates in the cluster, so that no private key passes through Helm or a Git repository.
//!
//! An existing authority is used as it is. A certificate is issued again if its request or its authority has changed,
//! or if half of its validity has passed.
//!
//! The Secrets have no owner, and Helm may adopt them. So no change of the method, by any upgrade or rollback, deletes one.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use certificates::authority::{Authority, CertifiedKey, VALIDITY};
use certificates::{Details, Purpose};
use cli_support::output::print;
use k8s::Connection;
use serde::Deserialize;
use serde_json::{Value, json};

/// The annotation that says for which request a certificate was issued.
const ISSUED_FOR: &str = "causeway/issued-for";

/// The Secret of the mesh's authority. Other clusters trust it, so it is of no release.
const MESH_AUTHORITY: &str = "cilium-ca";

/// If this Secret is of the release, the chart of 0.3.0 takes Hubble's method for `helm`, and stops renewing it.
const HUBBLE_SERVER: &str = "hubble-server-certs";

/// The field manager of the Secrets. The method `helm` writes the same Secrets, and stops at fields of others.
const HELM: &str = "helm";

/// cert-manager marks its Secrets so. They stay when their Certificates go, and nobody renews them.
const OF_CERT_MANAGER: &str = "cert-manager.io/certificate-name";

/// The time between two looks for missing Secrets.
const POLL: Duration = Duration::from_secs(10);

/// A certificate that the chart needs.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Request {
    secret: String,
    /// The Secret of its authority.
    authority: String,
    common_name: String,
    /// Names and addresses of a server; none for a client.
    #[serde(default)]
    hosts: Vec<String>,
    /// How long it is valid; ten years if that is not said.
    days: Option<u32>,
}

struct Secrets<'a> {
    connection: &'a Connection,
    namespace: &'a str,
    /// The metadata of the ConfigMap with the requests.
    list: Value,
    requests: Vec<Request>,
}

pub(super) async fn issue(connection: &Connection, namespace: &str, name: &str) -> Result<()> {
    let secrets = Secrets::listed_in(connection, namespace, name).await?;
    let mut failed = Vec::new();
    // One unusable authority must not hold up the certificates of the others.
    for request in &secrets.requests {
        match secrets.ensure(request).await {
            Ok(is_new) => print(&format!("{}: {}\n", request.secret, if is_new { "issued" } else { "unchanged" }))?,
            Err(error) => failed.push(format!("issue Secret {}: {error:#}", request.secret)),
        }
    }
    ensure!(failed.is_empty(), "{}", failed.join("\n"));
    Ok(())
}

/// Returns only if a missing Secret cannot be issued. One must be missing twice in a row, because Helm may just be replacing it.
pub(super) async fn replace_missing(connection: &Connection, namespace: &str, name: &str) -> Result<()> {
    let mut was_missing = false;
    loop {
        runtime::sleep(POLL).await;
        let look = async { Secrets::listed_in(connection, namespace, name).await?.is_one_missing().await };
        let is_missing = look.await.inspect_err(|error| eprintln!("warning: {error:#}")).unwrap_or(false);
        if is_missing && was_missing {
            issue(connection, namespace, name).await?;
        }
        was_missing = is_missing && !was_missing;
    }
}

// === impl Secrets ===

impl<'a> Secrets<'a> {
    async fn listed_in(connection: &'a Connection, namespace: &'a str, name: &str) -> Result<Self> {
        let read = || format!("read the key requests.json of ConfigMap {namespace}/{name}");
        let path = format!("/api/v1/namespaces/{namespace}/configmaps/{name}");
        let map = connection.get(&path).await.with_context(read)?;
        let map = map.context("there is no such ConfigMap").with_context(read)?;
        let requests = map["data"]["requests.json"].as_str().unwrap_or_default();
        let requests = serde_json::from_str(requests).with_context(read)?;
        Ok(Self { connection, namespace, list: map["metadata"].clone(), requests })
    }

    async fn is_one_missing(&self) -> Result<bool> {
        let names: BTreeSet<&String> =
            self.requests.iter().flat_map(|request| [&request.secret, &request.authority]).collect();
        for name in names {
            let Some(secret) = self.connection.get(&self.path(name)).await? else { return Ok(true) };
            // cert-manager writes until its Certificate is pruned, which may be after our start.
            if is_of_cert_manager(&secret) && self.requests.iter().any(|request| request.secret == *name) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns whether a certificate was issued.
    async fn ensure(&self, request: &Request) -> Result<bool> {
        let validity = request.days.map_or(VALIDITY, |days| days * Duration::from_secs(86_400));
        let authority = self.authority(&request.authority).await?.valid_for(validity);
        let issued_for = request.issued_for();
        let old = self.read(&request.secret).await?;
        let was_of_cert_manager = old.as_ref().is_some_and(is_of_cert_manager);
        if let Some(secret) = old.filter(|_| !was_of_cert_manager)
            && secret["metadata"]["annotations"][ISSUED_FOR] == issued_for
            && text(&secret, "ca.crt").is_ok_and(|text| text == authority.certificate())
            && Details::first(&text(&secret, "tls.crt").unwrap_or_default())
                .is_some_and(|old| !old.is_due(SystemTime::now()))
        {
            return Ok(false);
        }
        let purpose = if request.hosts.is_empty() { Purpose::Client } else { Purpose::Server };
        let CertifiedKey { certificate, key } = authority.issue(&request.common_name, &request.hosts, purpose)?;
        let files = [("ca.crt", authority.certificate()), ("tls.crt", &certificate), ("tls.key", &key)];
        let mut secret = self.secret(&request.secret, "kubernetes.io/tls", &files);
        secret["metadata"]["annotations"][ISSUED_FOR] = json!(issued_for);
        self.connection.apply_as(HELM, &self.path(&request.secret), &secret).await?;
        if was_of_cert_manager {
            let patch = json!({"metadata": {"annotations": {OF_CERT_MANAGER: null}}});
            self.connection.patch(&self.path(&request.secret), &patch).await?;
        }
        Ok(true)
    }

    async fn authority(&self, name: &str) -> Result<Authority> {
        if let Some(mut secret) = self.read(name).await? {
            let data = &secret["data"];
            if is_of_cert_manager(&secret) && data["tls.key"].is_string() && data["ca.key"] != data["tls.key"] {
                // Under these keys every release looks for an authority.
                let patch = json!({"data": {"ca.crt": data["tls.crt"], "ca.key": data["tls.key"]}});
                secret = self.connection.patch(&self.path(name), &patch).await?;
            }
            let pair = CertifiedKey { certificate: text(&secret, "ca.crt")?, key: text(&secret, "ca.key")? };
            return Authority::load(&pair).with_context(|| format!("use Secret {name}"));
        }
        let (authority, CertifiedKey { certificate, key }) = Authority::create(name)?;
        let secret = self.secret(name, "Opaque", &[("ca.crt", &certificate), ("ca.key", &key)]);
        self.connection.apply_as(HELM, &self.path(name), &secret).await?;
        Ok(authority)
    }

    /// Takes it from the ConfigMap, to which earlier releases have given it.
    async fn read(&self, name: &str) -> Result<Option<Value>> {
        let secret = self.connection.get(&self.path(name)).await?;
        if secret.as_ref().is_some_and(|it| it["metadata"]["ownerReferences"][0]["name"] == self.list["name"]) {
            self.connection.patch(&self.path(name), &json!({"metadata": {"ownerReferences": null}})).await?;
        }
        Ok(secret)
    }

    fn path(&self, name: &str) -> String {
        format!("/api/v1/namespaces/{}/secrets/{name}", self.namespace)
    }

    fn secret(&self, name: &str, kind: &str, files: &[(&str, &str)]) -> Value {
        let data: Value = files.iter().map(|(name, text)| (*name, BASE64_STANDARD.encode(text))).collect();
        let metadata = if name == MESH_AUTHORITY { json!({"name": name}) } else { self.metadata(name) };
        json!({"apiVersion": "v1", "kind": "Secret", "type": kind, "metadata": metadata, "data": data})
    }

    /// It is of the ConfigMap's release, if that has one.
    fn metadata(&self, name: &str) -> Value {
        let mut labels = json!({"causeway/issued-by": "cronJob"});
        let mut annotations = json!({"helm.sh/resource-policy": "keep"});
        for key in ["meta.helm.sh/release-name", "meta.helm.sh/release-namespace"] {
            if let Some(value) = self.list["annotations"].get(key).filter(|_| name != HUBBLE_SERVER) {
                annotations[key] = value.clone();
                labels["app.kubernetes.io/managed-by"] = json!("Helm");
            }
        }
        json!({"name": name, "labels": labels, "annotations": annotations})
    }
}

// === impl Request ===

impl Request {
    /// With its days, it differs from what the method `helm` writes. That then does not keep a certificate which nobody would renew.
    fn issued_for(&self) -> String {
        let days = self.days.map(|days| format!(" for {days} days")).unwrap_or_default();
        format!("{} {}{days}", self.common_name, self.hosts.join(","))
    }
}

fn is_of_cert_manager(secret: &Value) -> bool {
    secret["metadata"]["annotations"][OF_CERT_MANAGER].is_string()
}

fn text(secret: &Value, key: &str) -> Result<String> {
    cli_support::kubernetes::secret_text(secret, key)
        .with_context(|| format!("Secret {} has no {key} in PEM", secret["metadata"]["name"]))
}
