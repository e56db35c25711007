//! Identities that were deleted while pods of this cluster have them. Their agents write them again, and until then a gateway
//! must not forget these pods.

use std::collections::BTreeMap;

use model::NumericIdentity;
use statedb::{Change, RowRef, Snapshot};
use tables::{Identity, IpClaim};

#[derive(Default)]
pub(super) struct LostIdentities(BTreeMap<NumericIdentity, RowRef<Identity>>);

impl LostIdentities {
    pub(super) fn follow(&mut self, changes: Vec<Change<Identity>>, ips: &Snapshot<IpClaim>) {
        for change in changes {
            match change {
                Change::Upsert(row) => self.0.remove(&row.id),
                Change::Delete(row) => self.0.insert(row.id, row),
            };
        }
        self.0.retain(|id, _| ips.by("identity", id.get()).next().is_some());
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &RowRef<Identity>> {
        self.0.values()
    }
}

#[cfg(test)]
mod tests {
    use model::{IpEntry, Labels, Source};
    use statedb::{Row, table};
    use tables::Origin;

    use super::*;

    #[test]
    fn a_deleted_identity_is_kept_while_an_address_has_it() {
        let ((identities, reader), (ips, addresses)) = (table(), table());
        let (id, origin) = (NumericIdentity::new(70_000), Origin::new(Source::Kvstore, "east".parse().unwrap()));
        let identity = Identity { id, labels: Labels::default(), origin: origin.clone(), create_revision: 1 };
        let claim = IpClaim { origin, entry: IpEntry::new("10.0.0.7".parse().unwrap(), id) };
        let (mut changes, mut lost) = (reader.changes(), LostIdentities::default());
        let mut count = || {
            lost.follow(changes.drain(), &addresses.snapshot());
            lost.iter().count()
        };
        ips.upsert(claim.clone());
        for _ in 0..2 {
            identities.upsert(identity.clone());
            assert_eq!(count(), 0);
            identities.delete(&id);
            assert_eq!(count(), 1);
        }
        ips.delete(&claim.key());
        assert_eq!(count(), 0);
    }
}
