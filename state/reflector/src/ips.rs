//! `ip/v1/default/` to table `ips`.

use std::net::IpAddr;
use std::sync::Arc;

use kvstore::KeyValue;
use model::{ClusterId, ClusterIdLayout, ClusterName, IpEntry, NumericIdentity, Prefix, Source};
use statedb::{Row, Writer};
use tables::{IpClaim, Origin};

use crate::{Admitted, BrokenRule, ClaimValidator, Decode, Decoded, DeleteHold, Import, KeyError, Mark};

/// The addresses that one cluster's store claims.
pub struct IpDecode {
    /// The cluster that claims them.
    pub origin: Origin,
    /// Its number.
    pub cluster_id: ClusterId,
    /// How identity numbers tell clusters apart.
    pub layout: ClusterIdLayout,
    /// For another cluster: what it may claim.
    pub validator: Option<Arc<dyn ClaimValidator>>,
}

// === impl Import ===

impl Import {
    /// Imports addresses. The source is announced at once; the future runs until it is dropped.
    pub fn ips(
        self,
        cluster_id: ClusterId,
        layout: ClusterIdLayout,
        writer: Writer<IpClaim>,
    ) -> impl Future<Output = ()> + Send + 'static {
        let prefix = wire::ip::prefix(self.wire_source());
        let decode = IpDecode {
            origin: Origin::new(self.source, self.cluster.clone()),
            cluster_id,
            layout,
            validator: self.validator.clone(),
        };
        self.run(decode, prefix, writer)
    }
}

// === impl IpDecode ===

impl Decode for IpDecode {
    type Row = IpClaim;
    const RESOURCE: &'static str = "ip";
    const REFUSAL_WITHDRAWS: bool = true;
    const DELETE_HOLD: DeleteHold = DeleteHold::SameRevision;

    fn decode(&self, key: &str, name: &str, kv: &KeyValue) -> Result<Decoded<IpClaim>, KeyError> {
        let mut entry = wire::ip::decode(key, name, &kv.value)?;
        if !entry.identity.is_reserved() && !self.layout.owns(self.cluster_id, entry.identity) {
            let (id, cluster) = (entry.identity, self.origin.cluster.clone());
            return Err(BrokenRule::AddressIdentity { id, cluster }.of(key));
        }
        if self.origin.source == Source::ClusterMesh
            && let Some(field) = unprintable(&entry)
        {
            return Err(BrokenRule::Unprintable(field).of(key));
        }
        if entry.identity == NumericIdentity::HOST {
            // It is another node.
            entry.identity = NumericIdentity::REMOTE_NODE;
        }
        Ok(Decoded::Row(IpClaim { origin: self.origin.clone(), entry }))
    }

    fn admit(&self, row: IpClaim) -> Admitted<IpClaim> {
        self.validator.as_ref().map_or(Ok(()), |validator| validator.ip(&row.entry))?;
        Ok((row, None))
    }

    fn name(&self, row: &IpClaim) -> String {
        row.entry.prefix.to_string()
    }

    fn row_key(&self, name: &str) -> Option<<IpClaim as Row>::Key> {
        name.parse::<Prefix>().ok().map(|prefix| (prefix, self.origin.clone()))
    }

    fn owns(&self, row: &IpClaim) -> bool {
        row.origin == self.origin
    }

    fn is_restored(&self, row: &IpClaim) -> bool {
        row.origin.source == Source::Restored
    }

    fn hosts(row: &IpClaim) -> impl Iterator<Item = IpAddr> {
        row.entry.host_ip.into_iter()
    }

    fn marks(before: Option<&IpClaim>, after: Option<&IpClaim>) -> Vec<Mark> {
        after.or(before).map(|row| Mark::Prefix(row.entry.prefix)).into_iter().collect()
    }

    fn cluster(&self) -> &ClusterName {
        &self.origin.cluster
    }
}

/// The first name in an entry that has a control character.
fn unprintable(entry: &IpEntry) -> Option<&'static str> {
    let texts = &entry.texts;
    let fields = [
        ("Metadata", texts.metadata()),
        ("K8sNamespace", texts.namespace()),
        ("K8sPodName", texts.pod_name()),
        ("K8sServiceAccount", texts.service_account()),
    ];
    fields.into_iter().find_map(|(field, text)| text?.contains(runtime::is_unprintable).then_some(field))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identities_must_be_reserved_or_in_the_clusters_range() {
        fn check(id: u32, expect: Option<u32>) {
            let decode = IpDecode {
                origin: Origin::new(Source::ClusterMesh, "west".parse().unwrap()),
                cluster_id: ClusterId::try_new(2).unwrap(),
                layout: ClusterIdLayout::Max255,
                validator: None,
            };
            let kv = crate::core::tests::kv("k", &format!(r#"{{"IP":"10.2.0.1","ID":{id}}}"#), 1);
            let got = match decode.decode("k", "10.2.0.1", &kv) {
                Ok(Decoded::Row(row)) => Some(row.entry.identity.get()),
                _ => None,
            };
            assert_eq!(got, expect, "{id}");
        }
        check(2 << 16, Some(2 << 16));
        check((3 << 16) - 1, Some((3 << 16) - 1));
        check(3 << 16, None);
        check(65_536, None);
        check(1, Some(6));
        check(4, Some(4));
        check(256, None);
        check(1 << 24 | 1, None);
    }
}
