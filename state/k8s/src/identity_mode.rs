//! Whether identities are also Kubernetes objects.

/// The values of `--identity-allocation-mode`. New numbers always come from the store, so that pods get them while the API
/// server is down, and agents in different modes never disagree.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum IdentityMode {
    /// There are no CiliumIdentity objects
    Kvstore,
    /// Every identity of the store is also an object
    DoublewriteReadkvstore,
    /// Also, the numbers of existing objects are taken over before any pod gets one
    DoublewriteReadcrd,
    /// The same as doublewrite-readcrd
    Crd,
}

impl IdentityMode {
    /// Whether the store's identities are copied to objects.
    pub fn writes_objects(self) -> bool {
        self != Self::Kvstore
    }

    /// Whether objects are copied to the store.
    pub fn reads_objects(self) -> bool {
        matches!(self, Self::Crd | Self::DoublewriteReadcrd)
    }
}
