//! How far a remote cluster is believed when it says whose an address is.

use std::str::FromStr;

/// `--clustermesh-trust`. Our own addresses are ours in every mode.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Trust {
    /// Only what is pinned to it, in `CLUSTER.cidrs` beside its client file.
    Pinned,
    /// What its nodes declare; where they declare no range, what nobody else has.
    #[default]
    Declared,
    /// All that it says, as Cilium does.
    Compatible,
}

// === impl Trust ===

impl FromStr for Trust {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "pinned" => Ok(Self::Pinned),
            "declared" => Ok(Self::Declared),
            "compatible" => Ok(Self::Compatible),
            other => Err(format!("{other:?} is not pinned, declared or compatible")),
        }
    }
}
