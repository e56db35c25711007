//! `cilium/synced/<cluster>/<base path>`: canaries. A canary is written after all keys of its prefix, so it tells
//! readers that the prefix is complete.

use model::ClusterName;

use crate::{Source, key::Resource};

/// The prefix for the canaries of all clusters.
pub const PREFIX: &str = "cilium/synced/";

/// The prefix to watch. Readers ignore deletes and unknown canaries.
pub fn prefix(cluster: &ClusterName) -> String {
    format!("{PREFIX}{cluster}/")
}

pub fn key(cluster: &ClusterName, source: Source<'_>, resource: Resource) -> String {
    format!("{}{}", prefix(cluster), source.base(resource))
}

/// Encodes the value: a time that nobody reads.
pub use crate::heartbeat::encode;

/// Returns the resource that is complete. `name` is the rest of the key after [`prefix`]. `None` if the canary belongs
/// to the other place (state or mirror) or to an unknown resource.
pub fn parse(source: Source<'_>, name: &str) -> Option<Resource> {
    Resource::ALL.into_iter().find(|resource| source.base(*resource) == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn canaries_have_the_prefix_without_address_space_or_id() {
        let east: ClusterName = "east".parse().unwrap();
        assert_eq!(key(&east, Source::State, Resource::Ip), "cilium/synced/east/cilium/state/ip/v1");
        assert_eq!(
            key(&east, Source::Cache(&east), Resource::Identities),
            "cilium/synced/east/cilium/cache/identities/v1"
        );
        assert_eq!(parse(Source::State, "cilium/state/nodes/v1"), Some(Resource::Nodes));
        assert_eq!(parse(Source::State, "cilium/cache/nodes/v1"), None);
        assert_eq!(parse(Source::State, "cilium/state/tomorrow/v1"), None);
    }
}
