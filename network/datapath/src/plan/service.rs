//! Plans the rows of services. Their numbers are local to the node and are read back from the maps after a restart.

mod maglev;
mod numbers;
mod realized;
mod rows;
mod tally;

use crate::{
    kernel::Pair,
    plan::{Op, Rows, difference},
};
use ebpf_abi::{BackendState as State, ServiceFlags};
use model::{BackendState, L3n4Addr, Protocol};
use numbers::Numbers;
use realized::{Realized, Steps};
use std::{collections::BTreeMap, net::IpAddr};
use tables::{Frontend, FrontendKind};
use tally::Tally;

pub use rows::MAPS;

/// No number is left.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("no number is left for {what} {addr}")]
pub struct Exhausted {
    what: &'static str,
    addr: L3n4Addr,
}

/// Numbers services and backends, and knows what the maps hold.
#[derive(Debug, Default)]
pub struct Services {
    numbers: Numbers<u16>,
    backend_numbers: Numbers<u32>,
    frontends: BTreeMap<L3n4Addr, Realized>,
    /// The frontends that use a backend, by the state that they give it.
    users: BTreeMap<L3n4Addr, Tally<u8>>,
    /// What state the map gives a backend.
    states: BTreeMap<L3n4Addr, u8>,
    /// The frontends at an address, by whether only their Service has it.
    addresses: BTreeMap<IpAddr, Tally<bool>>,
}

impl Services {
    /// Learns numbers from the maps of an earlier process. The rows themselves are compared by [`Self::resync`].
    #[must_use]
    pub fn restored(dumps: &BTreeMap<crate::MapId, Vec<Pair>>) -> Self {
        let mut services = Self::default();
        for (addr, number) in rows::service_numbers(dumps) {
            services.numbers.restore(addr, number);
        }
        for (addr, number) in rows::backend_numbers(dumps) {
            services.backend_numbers.restore(addr, number);
        }
        services
    }

    /// The steps that write a frontend, in this order: new backends, slots, reverse translation, the frontend, then
    /// deletes of what is no longer used. When it gets fewer slots, the frontend is written before them.
    ///
    /// # Errors
    /// [`Exhausted`]; nothing is changed then.
    pub fn upsert(&mut self, frontend: &Frontend) -> Result<Vec<Op>, Exhausted> {
        let addr = frontend.addr;
        let number = self.numbers.take(addr).ok_or(Exhausted { what: "service", addr })?;
        let mut uses = BTreeMap::new();
        for backend in &frontend.draining {
            uses.insert(backend.addr, State::TERMINATING);
        }
        let outside = frontend.outside.as_ref().map_or(&[][..], |outside| &outside.backends);
        let original = frontend.redirect.as_ref().map_or(&[][..], |redirect| &redirect.original);
        let mut slots = [Vec::new(), Vec::new(), Vec::new()];
        for (slots, backends) in slots.iter_mut().zip([&frontend.backends[..], outside, original]) {
            for backend in backends {
                uses.insert(backend.addr, state(backend.state));
                slots.push(
                    self.backend_numbers.take(backend.addr).ok_or(Exhausted { what: "backend", addr: backend.addr })?,
                );
            }
        }
        let wanted = Realized::new(frontend, number, slots, uses);
        if self.frontends.get(&addr) == Some(&wanted) {
            return Ok(Vec::new());
        }
        let mut ops = Vec::new();
        for (backend, state) in &wanted.uses {
            self.users.entry(*backend).or_default().set(addr, Some(*state));
            self.write_backend(*backend, &mut ops)?;
        }
        let known = self.frontends.remove(&addr);
        let reverse = known.is_none().then(|| rows::reverse(addr, number));
        let old = known.unwrap_or_default();
        let steps = wanted.steps_from(&old, addr);
        ops.extend(steps.before.into_iter().chain(reverse));
        ops.extend(self.set_kind(addr, Some(frontend.kind)));
        ops.extend(steps.heads.into_iter().chain(steps.after));
        for backend in old.uses.keys().filter(|backend| !wanted.uses.contains_key(backend)) {
            self.release(addr, *backend, &mut ops)?;
        }
        self.frontends.insert(addr, wanted);
        Ok(ops)
    }

    /// The steps that remove a frontend, the reverse order.
    pub fn remove(&mut self, addr: L3n4Addr) -> Vec<Op> {
        let Some(old) = self.frontends.remove(&addr) else { return Vec::new() };
        let Steps { heads: mut ops, after, .. } = Realized::default().steps_from(&old, addr);
        ops.extend(after);
        ops.extend(self.numbers.release(addr).map(|number| rows::delete_reverse(addr, number)));
        ops.extend(self.set_kind(addr, None));
        for backend in old.uses.keys() {
            // Releasing needs no new number, the only thing that can fail.
            let _ = self.release(addr, *backend, &mut ops);
        }
        ops
    }

    /// Compares the maps with what was planned so far; deletes what is in no plan when `prune` is set.
    #[must_use]
    pub fn resync(&self, dumps: BTreeMap<crate::MapId, Vec<Pair>>, prune: bool) -> Vec<Op> {
        let mut wanted = self.wanted();
        let mut updates = BTreeMap::new();
        let mut deletes = BTreeMap::new();
        for (map, actual) in dumps {
            let difference = difference(map, &wanted.remove(&map).unwrap_or_default(), actual);
            updates.insert(map, difference.updates);
            deletes.insert(map, difference.deletes);
        }
        // MAPS is in writer order; frontends (slot 0) come after their slots within a map, see `rows`.
        let mut ops: Vec<Op> = MAPS.iter().flat_map(|map| updates.remove(map).unwrap_or_default()).collect();
        rows::frontends_last(&mut ops);
        if prune {
            let mut gone: Vec<Op> = MAPS.iter().rev().flat_map(|map| deletes.remove(map).unwrap_or_default()).collect();
            rows::frontends_first(&mut gone);
            ops.extend(gone);
        }
        ops
    }

    /// Frontends in the plan.
    pub fn frontends(&self) -> impl Iterator<Item = L3n4Addr> {
        self.frontends.keys().copied()
    }

    fn wanted(&self) -> BTreeMap<crate::MapId, Rows> {
        let mut wanted: BTreeMap<crate::MapId, Rows> = MAPS.into_iter().map(|map| (map, Rows::new())).collect();
        let mut add = |op: Op| {
            if let Op::Update { map, key, value } = op {
                wanted.entry(map).or_default().insert(key, value);
            }
        };
        for (addr, realized) in &self.frontends {
            let steps = realized.steps_from(&Realized::default(), *addr);
            let reverse = self.numbers.get(addr).map(|number| rows::reverse(*addr, number));
            steps.before.into_iter().chain(steps.heads).chain(reverse).for_each(&mut add);
        }
        for ip in self.addresses.keys() {
            add(rows::address(*ip, self.address_flags(*ip)));
        }
        for (addr, state) in &self.states {
            if let Some(id) = self.backend_numbers.get(addr) {
                add(rows::backend(*addr, id, *state));
            }
        }
        wanted
    }

    /// Notes a frontend at its address, or that it is gone. Returns the step if the address's own row changes.
    fn set_kind(&mut self, addr: L3n4Addr, kind: Option<FrontendKind>) -> Option<Op> {
        let before = self.address_flags(addr.ip);
        let ports = self.addresses.entry(addr.ip).or_default();
        ports.set(addr, kind.map(|kind| kind == FrontendKind::ClusterIp));
        if ports.least().is_none() {
            self.addresses.remove(&addr.ip);
        }
        let flags = self.address_flags(addr.ip);
        (flags != before).then(|| rows::address(addr.ip, flags))
    }

    fn address_flags(&self, ip: IpAddr) -> Option<u16> {
        let is_shared = !self.addresses.get(&ip)?.least()?;
        Some(if is_shared { ServiceFlags::SHARED_ADDRESS } else { 0 })
    }

    /// Writes a backend's row when it is new or its state changed.
    fn write_backend(&mut self, backend: L3n4Addr, ops: &mut Vec<Op>) -> Result<(), Exhausted> {
        // A backend has one state for all services: it is active as soon as one of them says so.
        let Some(state) = self.users.get(&backend).and_then(Tally::least) else {
            return Ok(());
        };
        let id = self.backend_numbers.take(backend).ok_or(Exhausted { what: "backend", addr: backend })?;
        if self.states.insert(backend, state) != Some(state) {
            ops.push(rows::backend(backend, id, state));
        }
        Ok(())
    }

    /// `frontend` no longer uses `backend`.
    fn release(&mut self, frontend: L3n4Addr, backend: L3n4Addr, ops: &mut Vec<Op>) -> Result<(), Exhausted> {
        let Some(users) = self.users.get_mut(&backend) else { return Ok(()) };
        users.set(frontend, None);
        if users.least().is_some() {
            return self.write_backend(backend, ops);
        }
        self.users.remove(&backend);
        self.states.remove(&backend);
        if let Some(id) = self.backend_numbers.release(backend) {
            ops.push(rows::delete_backend(backend, id));
        }
        Ok(())
    }
}

fn state(state: BackendState) -> u8 {
    match state {
        BackendState::Active => State::ACTIVE,
        BackendState::Terminating => State::TERMINATING,
        BackendState::Quarantined => State::QUARANTINED,
        BackendState::Maintenance => State::MAINTENANCE,
    }
}

/// Whether the programs can translate it.
#[must_use]
pub fn supported(addr: &L3n4Addr) -> bool {
    matches!(addr.proto, Protocol::Tcp | Protocol::Udp | Protocol::Sctp)
}

impl Services {
    /// Nothing was planned or restored yet.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.frontends.is_empty() && self.numbers.is_empty()
    }
}
