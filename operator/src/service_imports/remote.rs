//! Reads the service exports of a remote cluster, and nothing else.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Instant;

use clustermesh::{Gate, RemoteSink};
use kvstore::Backend;
use model::Prefix;
use reflector::{Import, RemoteExport};
use statedb::Writer;
use tables::Synced;
use wire::cluster_config::ClusterConfig;
use wire::key::Resource;

/// The service exports of one cluster.
pub(crate) struct Exports {
    gate: Gate,
    /// Reads the exports. Its store is the gate.
    import: Import,
    exports: Writer<RemoteExport>,
    running: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
}

// === impl Exports ===

impl Exports {
    pub(crate) fn new(gate: Gate, import: Import, exports: Writer<RemoteExport>) -> Self {
        Self { gate, import, exports, running: None }
    }
}

impl RemoteSink for Exports {
    /// Service exports contain no addresses.
    fn pin(&mut self, _cidrs: &[Prefix]) {}

    fn read(&mut self, config: &ClusterConfig) {
        if self.import.cached != config.cached || self.running.is_none() {
            self.import.cached = config.cached;
            self.running = Some(Box::pin(self.import.clone().shared(config.id, self.exports.clone())));
        }
    }

    fn open(&mut self, _resource: Resource, store: Arc<dyn Backend>) {
        self.gate.open(store);
    }

    fn close(&mut self) {
        self.gate.close();
    }

    /// The exports of a lost cluster stay. Agents decide whether to use its backends.
    fn unreachable(&mut self, _since: Option<Instant>) {}

    fn drain(&mut self) {
        self.running = None;
        let cluster = &self.import.cluster;
        self.exports.write(|txn| txn.retain(|row| row.0.cluster != *cluster));
    }

    fn remove(mut self) {
        self.drain();
        // Nobody waits for it any longer.
        self.exports.announce(self.import.source_name()).done();
    }

    async fn run(&mut self) {
        match &mut self.running {
            Some(running) => running.await,
            None => std::future::pending().await,
        }
    }

    fn synced(&self) -> Synced {
        let source = self.import.source_name();
        let listed = !self.exports.reader().snapshot().pending().any(|pending| pending == source);
        Synced {
            nodes: true,
            endpoints: true,
            identities: true,
            services: true,
            endpoint_slices: None,
            service_exports: Some(self.running.is_some() && listed),
        }
    }
}
