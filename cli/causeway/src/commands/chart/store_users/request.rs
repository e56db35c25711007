//! `causeway chart request-certificate`: gets a pod the certificate of its node.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, bail};
use base64::prelude::{BASE64_STANDARD, Engine};
use bootstrap::{ChartUser, files};
use certificates::{Details, Pair, Purpose};
use k8s::{ApiServerOptions, Connection};
use model::NodeName;
use serde_json::{Value, json};

use super::{REQUESTS, SIGNER};

/// Between two looks at the request.
const FIRST_PAUSE: Duration = Duration::from_millis(200);
const LONGEST_PAUSE: Duration = Duration::from_secs(3);
/// How long a pod waits for a new certificate if its old one still works.
const RENEWAL: Duration = Duration::from_secs(10);

#[derive(clap::Args)]
pub(crate) struct Request {
    /// Directory for tls.crt, tls.key and ca.crt. A certificate that is there stays for half of its validity
    dir: PathBuf,
    /// Directory with the client.yaml that DIR is to link to, and perhaps the ca.crt of the store as it is now
    #[arg(long, value_name = "DIR")]
    client_dir: PathBuf,
    /// Name of this node
    #[arg(long, env = "K8S_NODE_NAME")]
    node_name: NodeName,
    #[command(flatten)]
    api_server: ApiServerOptions,
}

impl Request {
    pub(crate) async fn run(self) -> Result<()> {
        let renew = async { obtain(&Connection::open(&self.api_server).await?, &self.dir, &self.client_dir).await };
        match self.usable_certificate()? {
            None => renew.await,
            Some(old) if old.is_due(SystemTime::now()) => {
                if !matches!(tokio::time::timeout(RENEWAL, renew).await, Ok(Ok(()))) {
                    eprintln!("warning: the certificate is due, and could not be renewed: the next pod tries again");
                }
                Ok(())
            }
            // A node's agent must start without the store and the API server.
            Some(_) => link_client_file(&self.dir, &self.client_dir),
        }
    }

    /// The directory may be of an earlier installation, or of the machine that this one was cloned from.
    fn usable_certificate(&self) -> Result<Option<Details>> {
        let certificate = self.dir.join("tls.crt");
        let key = self.dir.join("tls.key");
        if Pair::read(&certificate, &key, Purpose::Client, SystemTime::now()).is_err() {
            return Ok(None);
        }
        let first = |path: &Path| anyhow::Ok(files::read(path)?.as_deref().and_then(Details::first));
        let (Some(own), Some(issuer)) = (first(&certificate)?, first(&self.dir.join("ca.crt"))?) else {
            return Ok(None);
        };
        let current = first(&self.client_dir.join("ca.crt"))?.unwrap_or(issuer);
        let is_ours = own.common_name == ChartUser::Node(self.node_name.clone()).name();
        Ok((is_ours && own.is_signed_by(&current)).then_some(own))
    }
}

/// Waits until a pod of the store has signed a new key, and writes the files. Fails if it refuses.
pub(crate) async fn obtain(connection: &Connection, dir: &Path, client_dir: &Path) -> Result<()> {
    let (key, request) = certificates::authority::request()?;
    let chain = wait_for_chain(connection, &request).await?;
    let authorities: String = Details::all(&chain).iter().skip(1).map(Details::pem).collect();
    files::write(&dir.join("ca.crt"), &authorities, files::PUBLIC)?;
    files::write(&dir.join("tls.key"), &key, files::PRIVATE)?;
    files::write(&dir.join("tls.crt"), &chain, files::PUBLIC)?;
    link_client_file(dir, client_dir)
}

/// Client files name one directory for the certificate, whether a Secret or this command fills it.
fn link_client_file(dir: &Path, client_dir: &Path) -> Result<()> {
    let link = dir.join("client.yaml");
    let target = client_dir.join("client.yaml");
    if link.read_link().is_ok_and(|old| old == target) {
        return Ok(());
    }
    files::remove(&link)?;
    std::os::unix::fs::symlink(&target, &link).with_context(|| format!("make the link {}", link.display()))
}

async fn wait_for_chain(connection: &Connection, request: &str) -> Result<String> {
    let name = format!("causeway-store-{}", &certificates::authority::fingerprint(request.as_bytes())[..16]);
    let path = format!("{REQUESTS}/{name}");
    let object = json!({
        "apiVersion": "certificates.k8s.io/v1", "kind": "CertificateSigningRequest", "metadata": {"name": name},
        "spec": {"signerName": SIGNER, "request": BASE64_STANDARD.encode(request), "usages": ["digital signature", "client auth"]},
    });
    let mut pause = FIRST_PAUSE;
    let mut said = String::new();
    loop {
        // Kubernetes deletes a request that has waited for a day.
        let found = match connection.get(&path).await {
            Ok(None) => connection.create(&path, &object).await,
            found => found.map(Option::unwrap_or_default),
        };
        let reason = match found {
            Ok(found) => match chain_in(&found["status"])? {
                Some(chain) => return Ok(chain),
                None => format!("no pod of the store has signed CertificateSigningRequest {name} yet"),
            },
            Err(error) => error.to_string(),
        };
        if reason != said {
            eprintln!("waiting: {reason}");
            said = reason;
        }
        runtime::sleep(pause).await;
        pause = (pause * 3 / 2).min(LONGEST_PAUSE);
    }
}

fn chain_in(status: &Value) -> Result<Option<String>> {
    let mut conditions = status["conditions"].as_array().into_iter().flatten();
    if let Some(refusal) = conditions.find(|condition| condition["type"] != "Approved") {
        bail!("this pod gets no certificate for the store: {}", refusal["message"].as_str().unwrap_or_default());
    }
    let Some(encoded) = status["certificate"].as_str() else { return Ok(None) };
    Ok(Some(String::from_utf8(BASE64_STANDARD.decode(encoded)?)?))
}
