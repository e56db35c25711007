//! Which cluster a process is of.

use std::time::Duration;

use model::{ClusterId, ClusterIdLayout, ClusterName, InvalidCluster, check_cluster};

/// Our own cluster; every process of it has these options.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub struct Own {
    /// Name of this cluster
    #[arg(long = "cluster-name", id = "cluster-name", default_value = "default")]
    pub name: ClusterName,
    /// Number of this cluster, 1 to 255 (511 with --max-connected-clusters=511); 0 for no mesh
    #[arg(long = "cluster-id", id = "cluster-id", default_value = "0")]
    pub id: ClusterId,
    /// Most clusters in the mesh, the same in all of them: 255 or 511
    #[arg(long = "max-connected-clusters", id = "max-connected-clusters", default_value = "255")]
    pub layout: ClusterIdLayout,
}

/// Why a process cannot be of this cluster.
#[derive(Debug, thiserror::Error)]
pub enum NoCluster {
    /// A mesh of this size has no such number.
    #[error("--cluster-id: {0}")]
    Id(InvalidCluster),
    /// A cluster of a mesh has a name of its own.
    #[error(transparent)]
    Name(InvalidCluster),
}

// === impl Own ===

impl Own {
    /// What they must say together.
    ///
    /// # Errors
    ///
    /// See there.
    pub fn check(&self) -> Result<(), NoCluster> {
        if self.id == ClusterId::NONE { Ok(()) } else { self.check_meshed() }
    }

    /// The same, of a process that has nothing to do without a mesh.
    ///
    /// # Errors
    ///
    /// Also without a number.
    pub fn check_meshed(&self) -> Result<(), NoCluster> {
        self.layout.check(self.id).map_err(NoCluster::Id)?;
        check_cluster(&self.name, self.id).map_err(NoCluster::Name)
    }

    /// The cluster of a store. Leased keys outlive their writer by `lease_ttl`.
    pub fn of_store(&self, lease_ttl: Duration) -> reflector::Cluster {
        let Self { name, id, layout } = self.clone();
        reflector::Cluster { name, id, layout, lease_ttl, keys_per_lease: None }
    }
}
