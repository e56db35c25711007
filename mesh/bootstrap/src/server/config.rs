//! Loads what the join server needs: authority, certificates, and the store's endpoints.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use certificates::authority::{Authority, CertifiedKey};
use certificates::{Authorities, Pair, Purpose};
use kvstore::Backend;
use rustls::ServerConfig;

use super::connection_limiter::ConnectionLimiter;
use super::name_in_use::Names;
use super::own_agent::{AskAgent, OwnAgent};
use super::{Args, Server};
use crate::accounts::Accounts;
use crate::config_files::Features;
use crate::own_etcd::Credentials;
use crate::protocol::Answer;
use crate::{Layout, files, layout, options_of};

pub(super) async fn load(args: &Args, ask: AskAgent) -> Result<(Server, ServerConfig)> {
    let file = |name: &str| args.pki_dir.join(name);
    let needed = |path: PathBuf| -> Result<String> {
        let text = files::read(&path)?;
        text.with_context(|| {
            format!("{} is missing: `causeway up` makes it on the cluster's first host", path.display())
        })
    };
    let made = CertifiedKey { certificate: needed(file("ca.crt"))?, key: needed(file("ca.key"))? };
    let options = kvstore::Options::parse(&args.kvstore_opt)?;
    let store = options.etcd_config()?;
    let endpoints = store.endpoints.clone();
    let etcd = Credentials::read(&args.pki_dir)?;
    let is_shared = |endpoint: &String| endpoint.starts_with("https://") && !endpoint.contains("//127.");
    ensure!(
        etcd.is_some() || endpoints.iter().all(is_shared),
        "hosts cannot use the store's endpoints {}: --kvstore-opt needs https:// and an address that they reach",
        endpoints.join(", ")
    );
    let host = Layout { config: args.pki_dir.parent().unwrap_or(&args.pki_dir).to_owned(), ..Layout::default() };
    // If the option is the agent's too, it is asked at each join: it may have changed since.
    let is_of_agent = options_of(&host, "agent").is_ok_and(|options| options.contains_key("enable-wireguard"));
    let features = Features { enable_wireguard: args.features.enable_wireguard && !is_of_agent, ..args.features };
    let answer = Answer {
        authority: made.certificate.clone(),
        certificate: String::new(),
        hubble_certificate: None,
        cluster_name: args.own.name.to_string(),
        cluster_id: args.own.id.get(),
        max_connected_clusters: args.own.layout.max_clusters(),
        endpoints,
        features,
        defaults_of: None,
        options: String::new(),
        etcd,
    };
    let now = runtime::wall();
    let pair = Pair::read(&file("store.crt"), &file("store.key"), Purpose::Server, now)?;
    // The chain includes the authority's certificate: a joining host only knows its hash.
    let chain = [pair.chain, Authorities::read(&file("ca.crt"), now)?.certificates].concat();
    let config = ServerConfig::builder_with_provider(Arc::new(certificates::crypto_provider()));
    let config = config.with_safe_default_protocol_versions()?.with_no_client_auth();
    let accounts = Accounts::open(&args.pki_dir, store).await?;
    let client: Arc<dyn Backend> = options.connect().await?;
    let server = Server {
        authority: Authority::load(&made)?,
        secret: layout::secret(&args.pki_dir),
        answer,
        limiter: ConnectionLimiter::default(),
        pki: args.pki_dir.clone(),
        accounts,
        agent: OwnAgent { layout: host, ask, store: Arc::clone(&client), cluster: args.own.name.clone() },
        names: Names { store: client, cluster: args.own.name.clone() },
    };
    Ok((server, config.with_single_cert(chain, pair.key)?))
}
