//! The API server: exports the part of this cluster's state that other clusters may read, into a store of its own.
//!
//! ```text
//!   the cluster's store ──copy─────> exports ──reflector──> embedded store ──TLS──> other clusters, as their users
//!   or its manifests ────objects──────┘ └── all of it written ──> canaries ──> ready
//! ```
//! Other clusters never connect to this cluster's own store. If the source is lost, everything exported so far stays
//! and is still served; `/status` shows its age.
//!
//! Deliberately absent: reading other clusters (`--kvstoremesh` starts that in the same process), and replication.
//! Replicas are independent; each store has its own etcd cluster id, by which readers tell replicas apart.

mod args;
mod canaries;
mod copy;
mod health;
mod key_owners;
mod listeners;
mod manifests;
mod mesh_certificates;
mod namespace_filter;
mod objects;
mod resources;
mod server;
mod source;
mod status;
mod store;
mod store_roles;
mod users;

use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use clustermesh::{CertificateFiles, ServiceMode};
use runtime::{AdminPages, Process};

pub use args::Args;
pub use listeners::{Exposure, Files, ListenerError};
pub use manifests::Manifests;
pub use server::{ApiServer, Config, SourceConfig};
pub use store::StoreConfig;

use crate::kvstoremesh::Kvstoremesh;

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    let ids = [("clusterName", args.own.name.to_string())];
    let process = Process::start(&args.log, &ids)?;
    let (prometheus, mirror) = (args.prometheus_serve_addr, args.mirror.clone());
    let mirrors = args.kvstoremesh;
    ensure!(mirrors || mirror.clustermesh_config.is_none(), "--clustermesh-config needs --kvstoremesh");
    let limits = kvstore::Options::parse(&args.kvstore_opt)?;
    args.k8s_files.start(&process.tasks, &k8s::ApiServerOptions::default()).await?;
    let mut certificates = CertificateFiles::of_store(&limits).with_remotes(mirror.clustermesh_config.clone());
    certificates.files.extend([&args.cert_file, &args.trusted_ca_file].into_iter().flatten().cloned());
    let config = config(args).await?;
    let (own, lease_ttl) = (config.own.clone(), config.lease_ttl);
    let server = ApiServer::start(&process, config).await?;
    certificates.watch(&process.tasks, &process.registry, server.alarms().clone());
    let mirror = if mirrors {
        let config = mirror.config(own, clustermesh::etcd_connector(limits), lease_ttl);
        let (store, address) = (Arc::clone(server.store()), mirror.api_serve_addr);
        Some(Kvstoremesh::start(&process, store, config, address).await?)
    } else {
        None
    };
    tracing::info!(urls = server.urls().join(","), health = %server.health(), "serving other clusters");
    if let Some(address) = prometheus {
        process.serve_admin(address, AdminPages::default()).await?;
    }
    let ended = async {
        server.ended().await;
        "the store has ended"
    };
    let code = process.until_end_or(ended).await?;
    if let Some(mirror) = mirror {
        mirror.stop().await;
    }
    server.stop().await?;
    Ok(code)
}

/// Checks the options and converts them to a configuration. Connects to the cluster's store if that is the source.
async fn config(args: Args) -> Result<Config> {
    args.own.check_meshed()?;
    let source = match args.k8s_manifests {
        Some(_) if !args.kvstore_opt.is_empty() => bail!(
            "--kvstore-opt and --k8s-manifests exclude each other: set \
            one of them"
        ),
        Some(directory) => SourceConfig::Manifests(Manifests {
            directory,
            copies: Some(std::path::absolute(&args.state_dir).context("find --state-dir")?.join("manifests")),
            global_by_default: args.clustermesh_default_global_namespace,
            service_exports: args.clustermesh_enable_mcs_api,
            legacy_services: args.clustermesh_service_v2 != ServiceMode::OnlyEndpointSlice,
        }),
        None if !kvstore::Options::parse(&args.kvstore_opt)?.has_store() => bail!(
            "nothing to export: set --kvstore-opt to the cluster's own store, or --k8s-manifests to a directory of \
             its objects"
        ),
        None => {
            let store = kvstore::Options::parse(&args.kvstore_opt)?.connect().await;
            SourceConfig::Kvstore {
                client: store.context("connect to the cluster's store")?,
                global_by_default: args.clustermesh_default_global_namespace,
            }
        }
    };
    let pki =
        args.mesh_pki_dir.map(|directory| peering::Pki { directory, users: args.cluster_users_config_path.clone() });
    ensure!(
        pki.is_none() || args.cluster_users_enabled && matches!(source, SourceConfig::Kvstore { .. }),
        "--mesh-pki-dir needs --cluster-users-enabled, and the cluster's store in --kvstore-opt"
    );
    Ok(Config {
        own: args.own,
        source,
        store: StoreConfig {
            urls: args.listen_client_urls,
            metrics_urls: args.listen_metrics_urls,
            files: Files::try_new(args.cert_file, args.key_file, args.trusted_ca_file)?.map(|files| Files {
                revoked: args.client_crl_file,
                pki,
                ..files
            }),
            data_dir: args.data_dir,
            state_dir: args.state_dir,
        },
        insecure_allowed: args.allow_insecure_listener,
        lease_ttl: args.kvstore_lease_ttl,
        users: args.cluster_users_enabled.then_some(args.cluster_users_config_path),
        health: SocketAddr::new(args.health_address, args.health_port),
    })
}
