//! Handles services that want the same address. The first one keeps it; the others wait, and each has an alarm.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::{L3n4Addr, ServiceName};
use statedb::Writer;
use tables::Alarm;

/// The contested addresses and the services that wait for them.
#[derive(Debug, Default)]
pub(crate) struct AddressConflicts {
    conflicts: BTreeMap<L3n4Addr, AddressConflict>,
    changed: bool,
    /// The services that have an alarm.
    alarmed: BTreeSet<ServiceName>,
}

#[derive(Debug)]
struct AddressConflict {
    holder: ServiceName,
    /// In the order in which they asked.
    waiting: Vec<ServiceName>,
}

// === impl AddressConflicts ===

impl AddressConflicts {
    /// Makes `name` wait for an address that `holder` has.
    pub(crate) fn wait(&mut self, addr: L3n4Addr, name: &ServiceName, holder: &ServiceName) {
        let fresh = || AddressConflict { holder: holder.clone(), waiting: Vec::new() };
        let conflict = self.conflicts.entry(addr).or_insert_with(fresh);
        if !conflict.waiting.contains(name) {
            conflict.waiting.push(name.clone());
            self.changed = true;
        }
    }

    /// Records that `name` no longer wants the address.
    pub(crate) fn withdraw(&mut self, addr: &L3n4Addr, name: &ServiceName) {
        let Some(conflict) = self.conflicts.get_mut(addr) else { return };
        conflict.waiting.retain(|waiting| waiting != name);
        if conflict.waiting.is_empty() {
            self.conflicts.remove(addr);
        }
        self.changed = true;
    }

    /// Records that the address is free. Returns the services that waited for it, in order, so that they can try again.
    pub(crate) fn free(&mut self, addr: &L3n4Addr) -> Vec<ServiceName> {
        let waiting = self.conflicts.remove(addr).map(|conflict| conflict.waiting).unwrap_or_default();
        self.changed |= !waiting.is_empty();
        waiting
    }

    /// Whether anything changed since the last call.
    pub(crate) fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.changed)
    }

    /// The services whose address others want, too.
    pub(crate) fn holders(&self) -> BTreeSet<&ServiceName> {
        self.conflicts.values().map(|conflict| &conflict.holder).collect()
    }

    /// Updates the alarms: one for each service that waits.
    pub(crate) fn update_alarms(&mut self, alarms: &Writer<Alarm>) {
        let mut refused: BTreeMap<&ServiceName, (&L3n4Addr, &ServiceName)> = BTreeMap::new();
        for (addr, conflict) in &self.conflicts {
            for name in &conflict.waiting {
                refused.entry(name).or_insert((addr, &conflict.holder));
            }
        }
        for gone in self.alarmed.iter().filter(|name| !refused.contains_key(name)) {
            alarms.delete(&alarm(gone));
        }
        for (name, (addr, holder)) in &refused {
            let message = format!(
                "service {name} wants {addr}, which {holder} has: it is not served there; give one of them another clusterIP or port"
            );
            if !self.alarmed.contains(*name) {
                tracing::warn!("{message}");
            }
            alarms.upsert(Alarm::new(alarm(name), message));
        }
        self.alarmed = refused.into_keys().cloned().collect();
    }
}

fn alarm(name: &ServiceName) -> Arc<str> {
    format!("services/{name}/address").into()
}
