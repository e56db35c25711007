//! `identities/v1/id/` to table `identities`.

use kvstore::KeyValue;
use model::{ClusterId, ClusterIdLayout, ClusterName, NumericIdentity, Source};
use statedb::{Row, Writer};
use tables::{Identity, Origin};

use crate::{Admitted, BrokenRule, Decode, Decoded, DeleteHold, Import, KeyError};

/// The identities of one cluster.
pub struct IdentityDecode {
    /// The cluster that published them.
    pub origin: Origin,
    /// Its number.
    pub cluster_id: ClusterId,
    /// How identity numbers tell clusters apart.
    pub layout: ClusterIdLayout,
}

// === impl Import ===

impl Import {
    /// Imports identities. The source is announced at once; the future runs until it is dropped.
    pub fn identities(
        self,
        cluster_id: ClusterId,
        layout: ClusterIdLayout,
        writer: Writer<Identity>,
    ) -> impl Future<Output = ()> + Send + 'static {
        let prefix = wire::identity::id_prefix(self.wire_source());
        let decode = IdentityDecode { origin: Origin::new(self.source, self.cluster.clone()), cluster_id, layout };
        self.run(decode, prefix, writer)
    }
}

// === impl IdentityDecode ===

impl IdentityDecode {
    fn in_range(&self, id: NumericIdentity) -> bool {
        !id.is_reserved() && self.layout.owns(self.cluster_id, id)
    }
}

impl Decode for IdentityDecode {
    type Row = Identity;
    const RESOURCE: &'static str = "identities";
    const REFUSAL_WITHDRAWS: bool = false;
    const DELETE_HOLD: DeleteHold = DeleteHold::MassOnly;

    fn decode(&self, key: &str, name: &str, kv: &KeyValue) -> Result<Decoded<Identity>, KeyError> {
        let (id, labels) = wire::identity::decode(key, name, &kv.value)?;
        let cluster = &self.origin.cluster;
        if !self.in_range(id) {
            return Err(BrokenRule::Identity { id, cluster: cluster.clone() }.of(key));
        }
        if labels.is_empty() {
            return Err(BrokenRule::NoLabels.of(key));
        }
        // Our own allocators are trusted, those of others are not.
        if self.origin.source == Source::ClusterMesh && labels.cluster() != Some(cluster.as_str()) {
            return Err(BrokenRule::ClusterLabel(cluster.clone()).of(key));
        }
        if self.origin.source == Source::ClusterMesh
            && String::from_utf8_lossy(&kv.value).contains(runtime::is_unprintable)
        {
            return Err(BrokenRule::Unprintable("labels").of(key));
        }
        let create_revision = kv.create_revision;
        Ok(Decoded::Row(Identity { id, labels, origin: self.origin.clone(), create_revision }))
    }

    /// The row needs no further check.
    fn admit(&self, row: Identity) -> Admitted<Identity> {
        Ok((row, None))
    }

    fn name(&self, row: &Identity) -> String {
        row.id.to_string()
    }

    fn row_key(&self, name: &str) -> Option<<Identity as Row>::Key> {
        wire::identity::parse_number("", name).ok().filter(|id| self.in_range(*id))
    }

    fn owns(&self, row: &Identity) -> bool {
        row.origin.cluster == self.origin.cluster && row.origin.source != Source::Local
    }

    fn is_restored(&self, row: &Identity) -> bool {
        row.origin.source == Source::Restored
    }

    fn cluster(&self) -> &ClusterName {
        &self.origin.cluster
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_remote_identity_names_its_cluster_and_lies_in_its_range() {
        fn check(id: &str, labels: &str, accepted: bool) {
            let decode = IdentityDecode {
                origin: Origin::new(Source::ClusterMesh, "west".parse().unwrap()),
                cluster_id: ClusterId::try_new(2).unwrap(),
                layout: ClusterIdLayout::Max255,
            };
            let result = decode.decode("k", id, &crate::core::tests::kv("k", labels, 7));
            assert_eq!(result.is_ok(), accepted, "{id} {labels}: {result:?}");
        }
        check("131073", "k8s:app=a;k8s:io.cilium.k8s.policy.cluster=west;", true);
        check("131073", "k8s:app=a;k8s:io.cilium.k8s.policy.cluster=east;", false);
        check("131073", "k8s:app=a;", false);
        check("131073", "x:io.cilium.k8s.policy.cluster=west;", false);
        check("65537", "k8s:io.cilium.k8s.policy.cluster=west;", false);
        check("7", "k8s:io.cilium.k8s.policy.cluster=west;", false);
        check("131073", "", false);
    }
}
