//! Paths of the files on an installed host.

use std::path::{Path, PathBuf};

/// The folders of a host. The systemd units and packages use the same ones.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Layout {
    /// Configuration, certificates and keys.
    pub config: PathBuf,
    /// The store's data.
    pub store_data: PathBuf,
}

// === impl Layout ===

impl Default for Layout {
    fn default() -> Self {
        Self { config: "/etc/causeway".into(), store_data: "/var/lib/causeway-store".into() }
    }
}

impl Layout {
    /// Options that all processes of the host share.
    pub fn cluster(&self) -> PathBuf {
        self.config.join("cluster.yaml")
    }

    /// Options of one process.
    pub fn process(&self, name: &str) -> PathBuf {
        self.config.join(name).with_extension("yaml")
    }

    /// Endpoints of the store, and the client certificate.
    pub fn store_client(&self) -> PathBuf {
        self.config.join("store-client.yaml")
    }

    /// The same for the store's user root; on the first host.
    pub fn store_admin(&self) -> PathBuf {
        self.config.join("store-admin.yaml")
    }

    /// The store's own configuration.
    pub fn store(&self) -> PathBuf {
        self.config.join("store.yaml")
    }

    /// Certificates and keys.
    pub fn pki(&self) -> PathBuf {
        self.config.join("pki")
    }

    /// Certificate and key of this name.
    pub fn pair(&self, name: &str) -> (PathBuf, PathBuf) {
        (self.pki().join(name).with_extension("crt"), self.pki().join(name).with_extension("key"))
    }

    /// Whether the cluster's store is an etcd that its owner runs.
    pub fn has_own_etcd(&self) -> bool {
        crate::own_etcd::is_used(&self.pki())
    }

    /// The join secret; on the first host.
    pub fn secret(&self) -> PathBuf {
        secret(&self.pki())
    }
}

/// The join secret beside the authority.
pub(crate) fn secret(pki: &Path) -> PathBuf {
    pki.join("join-secret")
}
