//! Gives Services the node ports that a Kubernetes API server would.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use model::{Assigned, Service};

/// Kubernetes' default. It ends below the ports of masqueraded flows.
const RANGE: RangeInclusive<u16> = 30_000..=32_767;

/// Updates the ports that each Service holds. `taken` has those that are not to be given out besides.
pub fn assign_node_ports(services: &mut [(&Service, Assigned)], mut taken: BTreeSet<u16>) {
    for exposure in services.iter().map(|(service, _)| &service.traits.exposure) {
        taken.extend(exposure.node_ports.values().chain(&exposure.health_check_port));
    }
    for (service, held) in services.iter_mut() {
        held.node_ports.retain(|port, _| service.ports_without_node_port().any(|lacking| lacking == *port));
        held.health_check_port.take_if(|_| !service.traits.exposure.wants_health_check_port);
        taken.extend(held.ports());
    }
    // From the top, because people write low numbers.
    let mut free = RANGE.rev().filter(|port| !taken.contains(port));
    for (service, Assigned { node_ports, health_check_port, problem, .. }) in services {
        let mut next = || {
            free.next().or_else(|| {
                *problem = format!("all node ports from {} to {} are taken", RANGE.start(), RANGE.end());
                None
            })
        };
        for port in service.ports_without_node_port() {
            let number = node_ports.get(&port).copied().or_else(&mut next);
            node_ports.extend(number.map(|number| (port, number)));
        }
        if service.traits.exposure.wants_health_check_port {
            *health_check_port = health_check_port.or_else(next);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::balancer_ips::tests::service;

    #[test]
    fn a_port_is_given_once_and_kept() {
        let (web, none) = service("a/web", 80, Default::default());
        let mut written = web.clone();
        written.traits.exposure.node_ports.extend(web.ports_without_node_port().map(|port| (port, 32_767)));
        let mut all = vec![(&web, none.clone()), (&written, none.clone())];
        assign_node_ports(&mut all, BTreeSet::new());
        all.splice(..0, [(&web, none.clone()), (&web, none)]);
        assign_node_ports(&mut all, (30_000..32_765).collect());
        let ports: Vec<_> = all.iter().map(|(_, held)| held.ports().next()).collect();
        assert_eq!(ports, [Some(32_765), None, Some(32_766), None]);
        assert!(all[1].1.problem.contains("are taken"));
    }
}
