//! What the remote clusters of a process have in common, whatever it does with their data.

mod follow;

use std::time::Duration;

use parking_lot::Mutex;
use reflector::Freshness;
use statedb::Writer;
use tables::{Alarm, RemoteCluster};

use crate::{ClusterIds, Connect, Guards, Own, Reads};

/// What the remote clusters of a process have in common.
#[derive(Clone)]
pub struct Mesh {
    /// Our own cluster.
    pub own: Own,
    /// How a connection is made.
    pub connect: Connect,
    /// What is demanded of the clusters and their files.
    pub guards: Guards,
    /// How long keys outlive their writer.
    pub lease_ttl: Duration,
    /// Where the age of each source is kept.
    pub freshness: Freshness,
    /// Which data of the clusters is read.
    pub reads: Reads,
    /// The state of each connection.
    pub remote_clusters: Writer<RemoteCluster>,
    /// What an operator should look at.
    pub alarms: Writer<Alarm>,
    /// A store that does not answer must be noticed within this time. Zero: it is noticed when its connection breaks.
    pub noticed_within: Duration,
}

/// A mesh, with the cluster ids that are in use.
pub(crate) struct MeshState {
    pub(crate) mesh: Mesh,
    pub(crate) ids: Mutex<ClusterIds>,
}
