//! Goes on serving clients outside for a moment when an address goes, or loses its last backend. Routers need that time to learn
//! of the withdrawal.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use model::{BackendState, L3n4Addr, ServiceName};
use tables::{Frontend, FrontendKind, Outside};

#[derive(Default)]
pub(crate) struct Lingering {
    time: Duration,
    until: BTreeMap<ServiceName, BTreeMap<L3n4Addr, Instant>>,
}

impl Lingering {
    pub(crate) fn new(time: Duration) -> Self {
        Self { time, ..Self::default() }
    }

    /// Adds to the new frontends of a Service what lingers of those `before`.
    pub(crate) fn extend<'a>(
        &mut self,
        now: Instant,
        name: &ServiceName,
        before: impl Iterator<Item = &'a Frontend>,
        made: &mut Vec<Frontend>,
    ) {
        if self.time.is_zero() {
            return;
        }
        let known = self.until.remove(name).unwrap_or_default();
        let places: BTreeMap<L3n4Addr, usize> = made.iter().enumerate().map(|(at, new)| (new.addr, at)).collect();
        for old in before.filter(|old| !matches!(old.kind, FrontendKind::NodePort | FrontendKind::HostPort)) {
            let Some(served) = old.outside.as_ref().filter(|outside| !outside.backends.is_empty()) else { continue };
            let place = places.get(&old.addr).copied();
            let until = known.get(&old.addr).copied().unwrap_or(if served.is_leaving { now } else { now + self.time });
            if until <= now
                || place.is_some_and(|at| made[at].outside.as_ref().is_none_or(|it| !it.backends.is_empty()))
            {
                continue;
            }
            let mut outside = Outside { is_leaving: true, ..served.clone() };
            outside.backends.iter_mut().for_each(|backend| backend.state = BackendState::Terminating);
            match place {
                Some(at) => made[at].outside = Some(outside),
                None => made.push(Frontend { outside: Some(outside), ..old.clone() }),
            }
            self.until.entry(name.clone()).or_default().insert(old.addr, until);
        }
    }

    pub(crate) fn forget(&mut self, name: &ServiceName) {
        self.until.remove(name);
    }

    /// The Services whose frontends must be made again.
    pub(crate) fn due(&self, now: Instant) -> BTreeSet<ServiceName> {
        let due = self.until.iter().filter(|(_, times)| times.values().any(|until| *until <= now));
        due.map(|(name, _)| name.clone()).collect()
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.until.values().flat_map(BTreeMap::values).min().copied()
    }
}
