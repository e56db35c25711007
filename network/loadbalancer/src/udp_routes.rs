//! Gives a port of UDP the backends of other Services. The kernel draws among slots, so a backend with more weight gets more of them.

use model::{Backend, Protocol, Service, ServiceName};
use statedb::Snapshot;
use tables::{BackendSet, Frontend, Outside, RemoteService, RemoteSlice, ServiceListeners, ServiceRow};

use crate::Location;
use crate::frontends::{choose_among, remote_backends};
use crate::listeners::port_of;
use crate::port_backends::PortBackends;

/// Slots of a frontend with several Services: at least so many, and for each backend.
const SLOTS: (u64, u64) = (100, 10);

pub(crate) struct Targets<'a> {
    pub(crate) services: &'a Snapshot<ServiceRow>,
    pub(crate) backends: &'a Snapshot<BackendSet>,
    pub(crate) remote: &'a Snapshot<RemoteService>,
    pub(crate) slices: &'a Snapshot<RemoteSlice>,
    pub(crate) here: &'a Location,
}

impl Targets<'_> {
    pub(crate) fn forward(&self, frontend: &mut Frontend, service: &Service, listeners: &ServiceListeners) {
        let port = port_of(frontend, service).filter(|port| port.proto == Protocol::Udp);
        let Some(route) = port.and_then(|port| listeners.udp.iter().find(|route| route.port == port.port)) else {
            return;
        };
        let mut weighted = Vec::new();
        for (name, port, weight) in &route.backends {
            let (chosen, terminating) = self.of(name, *port, frontend.addr.ip.is_ipv4()).unwrap_or_default();
            frontend.draining.extend(terminating);
            weighted.push((chosen, *weight));
        }
        frontend.draining.sort_by_key(|backend| backend.addr);
        frontend.draining.dedup_by_key(|backend| backend.addr);
        frontend.backends = slots(weighted);
        frontend.backends.sort_by_key(|backend| backend.addr);
        // Every node tells load balancers that it serves the Gateway, whatever the traffic policy.
        if let Some(outside) = &mut frontend.outside {
            *outside = Outside { backends: frontend.backends.clone(), ..Outside::default() };
        }
    }

    fn of(&self, name: &ServiceName, port: u16, is_ipv4: bool) -> Option<(Vec<Backend>, Vec<Backend>)> {
        let (service, key) = (&self.services.get(name)?.service, name.to_string());
        let port = service.ports.iter().find(|it| (it.port, it.proto) == (port, Protocol::Udp))?;
        let (shared, sliced) = (self.remote.by("service", key.as_str()), self.slices.by("service", key.as_str()));
        let remote = remote_backends(service, shared.map(|row| &**row), sliced.map(|row| &**row));
        let all =
            PortBackends::new(self.backends.by("service", key.as_str()).flat_map(|set| &set.backends).chain(&remote));
        Some(choose_among(service, &all.of(is_ipv4, port), false, self.here))
    }
}

fn slots<T: Clone>(mut weighted: Vec<(Vec<T>, u32)>) -> Vec<T> {
    weighted.retain(|(backends, weight)| !backends.is_empty() && *weight > 0);
    let count: u64 = weighted.iter().map(|(backends, _)| backends.len() as u64).sum();
    let total = if weighted.len() == 1 { count } else { SLOTS.0.max(SLOTS.1 * count) };
    let sum: u64 = weighted.iter().map(|(_, weight)| u64::from(*weight)).sum();
    let share = |(backends, weight): &(Vec<T>, u32)| {
        let own = ((total * u64::from(*weight) + sum / 2) / sum).max(1);
        backends.iter().cloned().cycle().take(usize::try_from(own).unwrap_or_default()).collect::<Vec<_>>()
    };
    weighted.iter().flat_map(share).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_service_has_its_weight_however_many_backends_it_has() {
        let counts = |weighted: &[(&[u8], u32)]| {
            let mut slots =
                super::slots(weighted.iter().map(|(backends, weight)| (backends.to_vec(), *weight)).collect());
            slots.sort_unstable();
            slots.chunk_by(PartialEq::eq).map(<[u8]>::len).collect::<Vec<_>>()
        };
        assert_eq!(counts(&[(&[1], 70), (&[2, 3, 4], 30), (&[5], 0)]), [70, 10, 10, 10]);
        assert_eq!(counts(&[(&[1, 2], 7), (&[], 3)]), [1, 1]);
        assert_eq!(counts(&[(&[1], 1_000_000), (&[2], 1)]), [100, 1]);
        assert_eq!(counts(&[]), [0; 0]);
    }
}
