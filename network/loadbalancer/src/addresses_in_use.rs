//! Writes the frontends of each service, unless another one has their address.

use std::collections::{BTreeMap, BTreeSet};

use model::{L3n4Addr, ServiceName};
use statedb::Txn;
use tables::{Frontend, FrontendKind};

use crate::Location;
use crate::address_conflicts::AddressConflicts;

/// The addresses that each service has or waits for.
#[derive(Default)]
pub(crate) struct AddressesInUse {
    by_service: BTreeMap<ServiceName, Box<[L3n4Addr]>>,
    pub(crate) conflicts: AddressConflicts,
    /// Who has made way for a Service: local redirects, and host ports at a floating address such as that of a load balancer.
    made_way: BTreeMap<L3n4Addr, BTreeSet<ServiceName>>,
}

impl AddressesInUse {
    /// Replaces the frontends of a service. Returns the services that were waiting for an address that is free now.
    pub(crate) fn replace(
        &mut self,
        txn: &mut Txn<Frontend>,
        name: &ServiceName,
        made: Vec<Frontend>,
        here: &Location,
    ) -> Vec<ServiceName> {
        let mut freed = Vec::new();
        let now: BTreeSet<L3n4Addr> = made.iter().map(|frontend| frontend.addr).collect();
        let before = if now.is_empty() {
            self.by_service.remove(name)
        } else {
            self.by_service.insert(name.clone(), now.iter().copied().collect())
        };
        for addr in before.unwrap_or_default().iter().filter(|addr| !now.contains(addr)) {
            // If the row belongs to another service, this one was only waiting for the address.
            if txn.get(addr).is_some_and(|row| row.service == *name) {
                txn.delete(addr);
                freed.extend(self.conflicts.free(addr));
                freed.extend(self.made_way.remove(addr).into_iter().flatten());
            } else {
                self.made_way.get_mut(addr).map(|pods| pods.remove(name));
                self.conflicts.withdraw(addr, name);
            }
        }
        for frontend in made {
            let makes_way = |it: &Frontend| {
                it.kind == FrontendKind::LocalRedirect
                    || it.kind == FrontendKind::HostPort && !it.addr.ip.is_loopback() && !here.ips.contains(&it.addr.ip)
            };
            match txn.get(&frontend.addr).filter(|row| row.service != *name) {
                Some(taken) if makes_way(&frontend) && !makes_way(taken) => {
                    self.made_way.entry(frontend.addr).or_default().insert(name.clone());
                }
                Some(taken) if makes_way(taken) && !makes_way(&frontend) => {
                    self.made_way.entry(frontend.addr).or_default().insert(taken.service.clone());
                    txn.upsert(frontend);
                }
                Some(taken) => self.conflicts.wait(frontend.addr, name, &taken.service),
                None => drop(txn.upsert(frontend)),
            }
        }
        freed
    }
}
