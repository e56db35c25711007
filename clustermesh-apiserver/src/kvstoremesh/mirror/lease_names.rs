//! The names of a mirror's leases. Our store creates one lease for each name. A cluster that is mirrored again from the
//! start gets leases with new names; the old leases keep those keys alive that are not yet written again.

use bytes::Bytes;
use kvstore::Leases;
use model::ClusterName;

use super::super::core::Slot;

pub(super) struct LeaseNames {
    cluster: ClusterName,
    /// A new number each time the cluster is mirrored from the start, also by another mirror.
    generation: u64,
    /// The names of leases whose keys are being written again.
    old: Vec<Bytes>,
}

// === impl LeaseNames ===

impl LeaseNames {
    pub(super) fn new(cluster: ClusterName, generation: u64) -> Self {
        Self { cluster, generation, old: Vec::new() }
    }

    pub(super) fn of(&self, slot: Slot) -> Bytes {
        format!("{}/{}/{slot}", self.cluster, self.generation).into()
    }

    /// Whether keys are written to this lease now.
    pub(super) fn is_current(&self, lease: &[u8]) -> bool {
        lease.starts_with(format!("{}/{}/", self.cluster, self.generation).as_bytes())
    }

    /// Begins a new generation. The leases of these slots are old from now on.
    pub(super) fn renew(&mut self, slots: impl Iterator<Item = Slot>, generation: u64) {
        let names: Vec<Bytes> = slots.map(|slot| self.of(slot)).collect();
        self.old.extend(names);
        self.generation = generation;
    }

    /// Takes over the leases that an earlier mirror of the same cluster left.
    pub(super) fn inherit(&mut self, names: Vec<Bytes>) {
        self.old.extend(names);
    }

    /// Abandons the old leases once everything is written again. Keys that are still on them
    /// no longer exist in the cluster.
    pub(super) fn abandon_old(&mut self, leases: &Leases) {
        self.old.drain(..).for_each(|lease| leases.abandon(&lease));
    }

    /// The names of the leases of these slots, and of the old leases.
    pub(super) fn all(&self, slots: impl Iterator<Item = Slot>) -> Vec<Bytes> {
        slots.map(|slot| self.of(slot)).chain(self.old.iter().cloned()).collect()
    }
}
