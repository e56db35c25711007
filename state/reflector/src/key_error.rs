//! Why a key of a store is not used.

use model::{ClusterId, ClusterName, InvalidName, NumericIdentity};
use wire::DecodeError;

/// Puts a key into quarantine. Prints the key, then what is wrong with it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// The value is not in the format of its kind.
    #[error(transparent)]
    Malformed(#[from] DecodeError),
    /// The value can be read, but breaks a rule.
    #[error("{key}: {rule}")]
    Rule {
        /// The whole key.
        key: String,
        /// The rule.
        rule: BrokenRule,
    },
}

/// What a key must not say, though its value can be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum BrokenRule {
    /// The key itself cannot be read.
    #[error("the key is not UTF-8")]
    NotUtf8,
    /// Text that could forge a line of output, or control a terminal. No Kubernetes object has it.
    #[error("{0}: has a control character")]
    Unprintable(&'static str),
    /// The rest of the key must be the name of a Service.
    #[error(transparent)]
    ServiceName(InvalidName),
    /// The value names another cluster than the one whose key it is.
    #[error("{field}: {found} is not {expected}")]
    Cluster {
        /// The field of the value.
        field: &'static str,
        /// What it says.
        found: ClusterName,
        /// Whose key it is.
        expected: ClusterName,
    },
    /// The value has another cluster id than the cluster whose key it is.
    #[error("{field}: {found} is not that of {cluster}: {expected}")]
    ClusterId {
        /// The field of the value.
        field: &'static str,
        /// What it says.
        found: ClusterId,
        /// Whose key it is.
        cluster: ClusterName,
        /// The id of that cluster.
        expected: ClusterId,
    },
    /// An identity is not one of its cluster's.
    #[error("{id} is not in the range of {cluster}")]
    Identity {
        /// The identity.
        id: NumericIdentity,
        /// Whose key it is.
        cluster: ClusterName,
    },
    /// An address has an identity that is not one of its cluster's.
    #[error("ID: {id} is not in the range of {cluster}")]
    AddressIdentity {
        /// The identity.
        id: NumericIdentity,
        /// Whose key it is.
        cluster: ClusterName,
    },
    /// An identity without labels.
    #[error("no labels")]
    NoLabels,
    /// The labels of an identity must name the cluster whose key it is, which is this one.
    #[error("label k8s:{label} is not {0}", label = model::keys::POLICY_CLUSTER)]
    ClusterLabel(ClusterName),
    /// An endpoint slice without a Service.
    #[error("labels: {label} names no Service", label = model::SERVICE_NAME)]
    NoService,
}

// === impl BrokenRule ===

impl BrokenRule {
    pub(crate) fn of(self, key: &str) -> KeyError {
        KeyError::Rule { key: key.to_owned(), rule: self }
    }
}
