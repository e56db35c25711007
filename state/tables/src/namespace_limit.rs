//! What one namespace may take of the node's Envoy, which serves all namespaces.

/// It holds for a namespace's EnvoyConfigs, for the rules of its pods, and for what both refer to.
#[derive(Debug, Clone, Copy)]
pub struct NamespaceLimit {
    /// 0 for none.
    pub mebibytes: usize,
    /// Otherwise it is only reported.
    pub is_enforced: bool,
}

impl NamespaceLimit {
    /// Without `--envoy-namespace-limit`.
    pub const DEFAULT_MEBIBYTES: usize = 128;

    /// The limit in bytes.
    pub fn bytes(self) -> usize {
        if self.mebibytes == 0 { usize::MAX } else { self.mebibytes.saturating_mul(1 << 20) }
    }
}
