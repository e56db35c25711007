//! The pod ranges of a node, which an agent needs before it follows any objects.

use model::{NodeName, Prefix};
use serde_json::Value;

use super::connection::Connection;
use super::requests::RequestError;

/// Why the pod ranges of a node are unknown.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum PodCidrError {
    /// The Node object cannot be read.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// There is no Node object.
    #[error("Kubernetes has no Node of this name: --node-name must be the name that the kubelet uses")]
    NoNode,
    /// A range is invalid.
    #[error("spec.podCIDRs of its Node object: {0:?} is not a range such as 10.1.0.0/24")]
    Invalid(String),
}

// === impl Connection ===

impl Connection {
    /// Reads the pod ranges that Kubernetes gave a node; none if it has not given any yet.
    pub async fn pod_cidrs(&self, node: &NodeName) -> Result<Vec<Prefix>, PodCidrError> {
        cidrs(&self.get(&format!("/api/v1/nodes/{node}")).await?.ok_or(PodCidrError::NoNode)?)
    }
}

fn cidrs(node: &Value) -> Result<Vec<Prefix>, PodCidrError> {
    let spec = &node["spec"];
    let all = spec["podCIDRs"].as_array().cloned().unwrap_or_else(|| vec![spec["podCIDR"].clone()]);
    let parse = |text: &str| text.parse().map_err(|_| PodCidrError::Invalid(text.to_owned()));
    all.iter().filter_map(Value::as_str).filter(|text| !text.is_empty()).map(parse).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn ranges_of_both_families_are_read_and_an_invalid_one_is_named() {
        let read = |spec: Value| cidrs(&json!({"spec": spec})).map(|all| all.iter().map(ToString::to_string).collect());
        let both = ["10.1.0.0/24".to_owned(), "fd00::/64".to_owned()];
        assert_eq!(read(json!({"podCIDR": "10.1.0.0/24", "podCIDRs": both})), Ok(both.to_vec()));
        assert_eq!(read(json!({"podCIDR": "10.1.0.0/24"})), Ok(vec!["10.1.0.0/24".to_owned()]));
        assert_eq!(read(json!({})), Ok(Vec::new()));
        assert!(read(json!({"podCIDRs": ["x"]})).unwrap_err().to_string().contains("\"x\""));
    }
}
