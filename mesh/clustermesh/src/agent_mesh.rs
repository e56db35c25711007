//! How an agent reads remote clusters, and the tables that it reads them into.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use model::{ClusterName, Source};
use reflector::{Freshness, Metrics};
use statedb::{Reader, Row, Writer};
use tables::{Alarm, Frontend, Identity, IpClaim, NodeRow, Rejected, RemoteCluster, RemoteService, RemoteSlice};
use wire::key::Resource;

use crate::claim_validator::ClaimRegistry;
use crate::{Connect, Guards, Own, ServiceMode, Trust, Withdrawal};

/// How remote clusters are followed.
#[derive(Clone)]
pub struct Options {
    /// Our own cluster.
    pub own: Own,
    /// How a connection is made: [`etcd_connector`](crate::etcd_connector).
    pub connect: Connect,
    /// How long keys outlive their writer.
    pub lease_ttl: Duration,
    /// Where the age of each source is kept.
    pub freshness: Freshness,
    /// Counters.
    pub metrics: Metrics,
    /// Whether backends are read as services or as endpoint slices.
    pub service_mode: ServiceMode,
    /// How strictly the addresses that they claim are checked.
    pub trust: Trust,
    /// What else is demanded of them.
    pub guards: Guards,
    /// When the backends of a lost cluster are no longer used.
    pub withdrawal: Withdrawal,
}

/// The tables that remote clusters write.
#[derive(Clone)]
pub struct Tables {
    /// Nodes.
    pub nodes: Writer<NodeRow>,
    /// Addresses.
    pub ips: Writer<IpClaim>,
    /// Identities.
    pub identities: Writer<Identity>,
    /// Shared services.
    pub global_services: Writer<RemoteService>,
    /// Endpoint slices, of clusters that are read by them.
    pub remote_slices: Writer<RemoteSlice>,
    /// Addresses of our own services, which no other cluster has; `None` where nobody forwards.
    pub frontends: Option<Reader<Frontend>>,
    /// How each connection stands.
    pub remote_clusters: Writer<RemoteCluster>,
    /// Keys that broke a rule.
    pub rejected: Writer<Rejected>,
    /// What an operator should look at.
    pub alarms: Writer<Alarm>,
}

/// What the imports of all remote clusters share.
pub(crate) struct AgentMesh {
    pub(crate) options: Options,
    pub(crate) tables: Tables,
    pub(crate) registry: Arc<ClaimRegistry>,
}

// === impl Tables ===

impl Tables {
    /// Removes all data of a remote cluster.
    pub(crate) fn drain(&self, cluster: &ClusterName) {
        // Addresses first: packets must not meet an identity that nobody can explain.
        delete_of(&self.ips, cluster);
        self.drain_backends(Resource::Services, cluster);
        self.drain_backends(Resource::EndpointSlices, cluster);
        delete_of(&self.nodes, cluster);
        delete_of(&self.identities, cluster);
        delete_of(&self.rejected, cluster);
        let prefix = format!("kvstore/{cluster}/");
        self.alarms.write(|txn| txn.retain(|alarm| !alarm.name.starts_with(&prefix)));
    }

    /// Removes a remote cluster's backends in one form.
    pub(crate) fn drain_backends(&self, form: Resource, cluster: &ClusterName) {
        match form {
            Resource::EndpointSlices => delete_of(&self.remote_slices, cluster),
            _ => delete_of(&self.global_services, cluster),
        }
    }

    /// Removes restored rows of clusters that are no longer configured.
    pub(crate) fn delete_unconfigured(&self, own: &ClusterName, known: &BTreeSet<ClusterName>) {
        let stranger = |cluster: &ClusterName| cluster != own && !known.contains(cluster);
        let restored = |source: Source| source == Source::Restored;
        self.ips.write(|txn| txn.retain(|row| !(restored(row.origin.source) && stranger(&row.origin.cluster))));
        self.global_services.write(|txn| txn.retain(|row| !stranger(&row.service.cluster)));
        self.remote_slices.write(|txn| txn.retain(|row| !stranger(&row.slice.cluster)));
        self.nodes.write(|txn| txn.retain(|row| !(restored(row.node.source) && stranger(&row.node.cluster))));
        self.identities.write(|txn| txn.retain(|row| !(restored(row.origin.source) && stranger(&row.origin.cluster))));
    }
}

fn delete_of<R: Row>(writer: &Writer<R>, cluster: &ClusterName) {
    writer.write(|txn| {
        let keys: Vec<R::Key> = txn.by("cluster", cluster.as_str()).map(|row| row.key()).collect();
        for key in &keys {
            txn.delete(key);
        }
    });
}
