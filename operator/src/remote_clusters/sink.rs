//! Receives the service exports of one remote cluster, and passes everything else on to the sink for its backends.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Instant;

use clustermesh::{Gate, Reads, RemoteSink};
use kvstore::Backend;
use model::Prefix;
use reflector::{Import, RemoteExport};
use statedb::Writer;
use tables::Synced;
use wire::cluster_config::ClusterConfig;
use wire::key::Resource;

pub(super) struct Sink<B> {
    reads: Reads,
    gate: Gate,
    /// Reads the exports. Its store is the gate.
    import: Import,
    exports: Writer<RemoteExport>,
    running: Option<Pin<Box<dyn Future<Output = ()> + Send>>>,
    backends: B,
}

// === impl Sink ===

impl<B> Sink<B> {
    pub(super) fn new(reads: Reads, gate: Gate, import: Import, exports: Writer<RemoteExport>, backends: B) -> Self {
        drop(exports.announce(import.source_name()));
        Self { reads, gate, import, exports, running: None, backends }
    }

    /// Removes the exports. Nobody waits for them any longer.
    fn forget_exports(&mut self) {
        self.running = None;
        let cluster = &self.import.cluster;
        self.exports.write(|txn| txn.retain(|row| row.0.cluster != *cluster));
        self.exports.announce(self.import.source_name()).done();
    }
}

impl<B: RemoteSink> RemoteSink for Sink<B> {
    fn pin(&mut self, cidrs: &[Prefix]) {
        self.backends.pin(cidrs);
    }

    fn read(&mut self, config: &ClusterConfig) {
        self.backends.read(config);
        if !self.reads.includes(Resource::ServiceExports, config) {
            self.forget_exports();
        } else if self.import.cached != config.cached || self.running.is_none() {
            self.import.cached = config.cached;
            self.running = Some(Box::pin(self.import.clone().shared(config.id, self.exports.clone())));
        }
    }

    fn open(&mut self, resource: Resource, store: Arc<dyn Backend>) {
        match resource {
            Resource::ServiceExports => self.gate.open(store),
            _ => self.backends.open(resource, store),
        }
    }

    fn close(&mut self) {
        self.gate.close();
        self.backends.close();
    }

    /// The exports of a lost cluster stay.
    fn unreachable(&mut self, since: Option<Instant>) {
        self.backends.unreachable(since);
    }

    /// The exports have no cluster id, so they stay until they are listed again. Their imports keep their addresses.
    fn drain(&mut self) {
        self.running = None;
        self.backends.drain();
    }

    fn remove(mut self) {
        self.forget_exports();
        self.backends.remove();
    }

    async fn run(&mut self) {
        let exports = async {
            match &mut self.running {
                Some(running) => running.await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = exports => {}
            () = self.backends.run() => {}
        }
    }

    fn synced(&self) -> Synced {
        let source = self.import.source_name();
        let listed = !self.exports.reader().snapshot().pending().any(|pending| pending == source);
        let is_unused = matches!(self.reads, Reads::Operator { backends: false, .. });
        let backends = self.backends.synced();
        Synced {
            nodes: is_unused || backends.nodes,
            endpoints: true,
            identities: true,
            services: is_unused || backends.services,
            endpoint_slices: backends.endpoint_slices.filter(|_| !is_unused),
            service_exports: self.running.is_some().then_some(listed),
        }
    }
}
