//! Finds the backends of a Service's port without a pass over those of its other ports.

use std::collections::BTreeMap;

use model::{Backend, Ingress, Protocol, ServicePort};

pub(crate) struct PortBackends<'a> {
    all: Vec<&'a Backend>,
    /// Positions in `all`, by whether the address is IPv4, protocol, and name.
    by_port: BTreeMap<(bool, Protocol, Name<'a>), Vec<usize>>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Name<'a> {
    /// Every backend.
    Any,
    /// Those without a name.
    Lacking,
    Is(&'a str),
}

impl<'a> PortBackends<'a> {
    pub(crate) fn new(all: impl Iterator<Item = &'a Backend>) -> Self {
        // Its address is somebody's on the internet.
        let (ip, port) = Ingress::PLACEHOLDER;
        let all = all.filter(|backend| (backend.addr.ip, backend.addr.port) != (ip.into(), port));
        let (all, mut by_port) = (all.collect::<Vec<_>>(), BTreeMap::<_, Vec<_>>::new());
        for (at, backend) in all.iter().enumerate() {
            let names = backend.port_names.iter().map(|name| Name::Is(name));
            for name in names.chain(backend.port_names.is_empty().then_some(Name::Lacking)).chain([Name::Any]) {
                by_port.entry((backend.addr.ip.is_ipv4(), backend.addr.proto, name)).or_default().push(at);
            }
        }
        Self { all, by_port }
    }

    /// The backends of a port, in their first order. Names are compared if both sides have one, as in Cilium. A port without
    /// a name is the only one of its Service.
    pub(crate) fn of(&self, is_ipv4: bool, port: &'a ServicePort) -> Vec<&'a Backend> {
        let names = if port.name.is_empty() { &[Name::Any][..] } else { &[Name::Lacking, Name::Is(&port.name)] };
        let found = names.iter().filter_map(|name| self.by_port.get(&(is_ipv4, port.proto, *name)));
        let mut found: Vec<usize> = found.flatten().copied().collect();
        found.sort_unstable();
        found.dedup();
        found.into_iter().map(|at| self.all[at]).collect()
    }
}
