//! The root paths of Cilium's keys: a cluster's own state, and mirrors of other clusters.

use model::ClusterName;

/// The prefix of all keys of [`Source::State`].
pub const STATE: &str = "cilium/state/";

/// Cilium's only address space.
const ADDRESS_SPACE: &str = "default";

/// The place of a cluster's data in a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source<'a> {
    /// Written by the cluster itself.
    State,
    /// Another cluster's data, mirrored into our store. Paths of addresses and identities then include the cluster's
    /// name.
    Cache(&'a ClusterName),
}

/// A kind of data that clusters share.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Resource {
    Nodes,
    Services,
    Ip,
    Identities,
    ServiceExports,
    EndpointSlices,
}

/// Returns the part of a watched key after the prefix. `None` if the key has another prefix or is not UTF-8.
pub fn name_after<'k>(prefix: &str, key: &'k [u8]) -> Option<&'k str> {
    std::str::from_utf8(key).ok()?.strip_prefix(prefix)
}

// === impl Source ===

impl Source<'_> {
    /// The root path, without a slash at the end.
    pub fn root(self) -> &'static str {
        match self {
            Self::State => "cilium/state",
            Self::Cache(_) => "cilium/cache",
        }
    }

    /// The base path of a resource, such as `cilium/state/nodes/v1`. It is also the name of the resource's canary.
    pub fn base(self, resource: Resource) -> String {
        format!("{}/{}", self.root(), resource.path())
    }

    /// The prefix to watch for the data of one cluster. The rest of a key is the same in both places.
    pub fn prefix(self, resource: Resource, cluster: &ClusterName) -> String {
        match resource {
            Resource::Ip => self.ip_prefix(),
            Resource::Identities => self.identity_prefix(),
            _ => format!("{}/{cluster}/", self.base(resource)),
        }
    }

    /// The prefix of addresses. In a mirror, the cluster's name replaces the address space.
    pub(crate) fn ip_prefix(self) -> String {
        let space = match self {
            Self::State => ADDRESS_SPACE,
            Self::Cache(cluster) => cluster.as_str(),
        };
        format!("{}/{space}/", self.base(Resource::Ip))
    }

    /// The prefix of master keys of identities. In a mirror, the cluster's name comes before `id`.
    pub(crate) fn identity_prefix(self) -> String {
        let base = self.base(Resource::Identities);
        match self {
            Self::State => format!("{base}/id/"),
            Self::Cache(cluster) => format!("{base}/{cluster}/id/"),
        }
    }
}

// === impl Resource ===

impl Resource {
    pub const ALL: [Self; 6] =
        [Self::Nodes, Self::Services, Self::Ip, Self::Identities, Self::ServiceExports, Self::EndpointSlices];

    pub fn path(self) -> &'static str {
        match self {
            Self::Nodes => "nodes/v1",
            Self::Services => "services/v1",
            Self::Ip => "ip/v1",
            Self::Identities => "identities/v1",
            Self::ServiceExports => "serviceexports/v1",
            Self::EndpointSlices => "endpointslices/v1",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_stand_after_their_prefix() {
        assert_eq!(name_after("a/", b"a/b/c"), Some("b/c"));
        assert_eq!(name_after("a/", b"ab"), None);
        assert_eq!(name_after("a/", b"a/\xff"), None);
        let east: ClusterName = "east".parse().unwrap();
        assert_eq!(Source::State.base(Resource::Ip), "cilium/state/ip/v1");
        assert_eq!(Source::Cache(&east).base(Resource::Ip), "cilium/cache/ip/v1");
        let prefixes = |source: Source<'_>| Resource::ALL.map(|resource| source.prefix(resource, &east)).join(" ");
        assert_eq!(
            prefixes(Source::State),
            "cilium/state/nodes/v1/east/ cilium/state/services/v1/east/ cilium/state/ip/v1/default/ \
             cilium/state/identities/v1/id/ cilium/state/serviceexports/v1/east/ cilium/state/endpointslices/v1/east/"
        );
        assert_eq!(
            prefixes(Source::Cache(&east)),
            "cilium/cache/nodes/v1/east/ cilium/cache/services/v1/east/ cilium/cache/ip/v1/east/ \
             cilium/cache/identities/v1/east/id/ cilium/cache/serviceexports/v1/east/ cilium/cache/endpointslices/v1/east/"
        );
    }
}
