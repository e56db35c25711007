//! The kvstoremesh process: options, addresses, shutdown.

use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, Result};
use clustermesh::CertificateFiles;
use kvstore::Client;
use reflector::ClusterStore;
use runtime::{AdminPages, Process};
use statedb::Writer;
use tables::Alarm;
use tokio::net::TcpListener;

use super::{Args, Config, start};

/// The running mirrors of a process.
pub(crate) struct Kvstoremesh {
    cluster: ClusterStore,
    alarms: Writer<Alarm>,
}

/// Runs until a signal arrives or a task dies.
pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    let process = Process::start(&args.log, &[("clusterName", args.own.name.to_string())])?;
    args.own.check_meshed()?;
    args.k8s_files.start(&process.tasks, &k8s::ApiServerOptions::default()).await?;
    let options = kvstore::Options::parse(&args.kvstore_opt)?;
    let certificates = CertificateFiles::of_store(&options).with_remotes(args.mirror.clustermesh_config.clone());
    let store = options.connect().await.context("connect to the store")?;
    reflector::observe_store(&store, "cilium_kvstoremesh", &process.registry);
    let mut config = args.mirror.config(args.own, clustermesh::etcd_connector(options), args.kvstore_lease_ttl);
    config.heartbeat = args.enable_heartbeat;
    let mirror = Kvstoremesh::start(&process, store, config, args.mirror.api_serve_addr).await?;
    certificates.watch(&process.tasks, &process.registry, mirror.alarms.clone());
    let pages = AdminPages { metrics_for: args.health_metrics_for, ..AdminPages::default() };
    process.serve_admin((args.health_address, args.health_port).into(), pages).await.context("--health-port")?;
    if let Some(address) = args.prometheus_serve_addr {
        process.serve_admin(address, AdminPages::default()).await.context("--prometheus-serve-addr")?;
    }
    let code = process.until_end().await?;
    mirror.stop().await;
    Ok(code)
}

// === impl Kvstoremesh ===

impl Kvstoremesh {
    /// Starts to mirror into this store, and serves the status at this address.
    ///
    /// # Errors
    ///
    /// When the address is already in use.
    pub(crate) async fn start(
        process: &Process,
        store: Arc<Client>,
        config: Config,
        address: SocketAddr,
    ) -> Result<Self> {
        let Process { tasks, readiness, registry } = process;
        let listener = TcpListener::bind(address).await;
        let listener = listener.with_context(|| format!("listen on --api-serve-addr={address}"))?;
        let (client, started) = (Arc::clone(&store), Instant::now());
        let ready = readiness.condition("remote clusters");
        let (status, cluster) = start(tasks, store, config, registry, ready, move |metrics| {
            client.end_bootstrap();
            metrics.bootstrap.set(started.elapsed().as_secs_f64());
            tracing::info!(seconds = started.elapsed().as_secs_f64(), "all remote clusters are mirrored");
        });
        runtime::serve_pages(tasks, "api", listener, status.router());
        Ok(Self { alarms: cluster.import.alarms.clone(), cluster })
    }

    /// Releases the lock. Call it after the tasks have ended: only then does this process write nothing any more.
    pub(crate) async fn stop(self) {
        self.cluster.give_back_locks().await;
    }
}
