//! Gives Services of the type LoadBalancer addresses from pools.
//!
//! Services first keep what they hold, then get what they name, and then any free address.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use model::{Assigned, BalancerPool, BalancerRequest, Families, IpFamily, Service};

/// The pools, and what limits their use.
pub struct BalancerIps<'a> {
    /// In the order in which they are used.
    pub pools: Vec<&'a BalancerPool>,
    /// Addresses that are somebody else's.
    pub reserved: BTreeSet<IpAddr>,
    /// The cluster's families.
    pub families: Families,
    /// Some object cannot be read, and may be a pool. Services keep addresses that are in none.
    pub may_lack_pools: bool,
}

type Client<'a> = (&'a Service, &'a BalancerRequest);

#[derive(Default)]
struct Users<'a>(BTreeMap<IpAddr, Vec<Client<'a>>>);

impl BalancerIps<'_> {
    /// Updates the addresses that each Service holds, and says why it lacks one.
    pub fn assign<'a>(&self, services: impl Iterator<Item = (&'a Service, &'a mut Assigned)>) {
        let with_request =
            |(service, held): (&'a Service, _)| Some(((service, service.traits.exposure.balancer.as_ref()?), held));
        let mut clients: Vec<(Client<'_>, &mut Assigned)> = services.filter_map(with_request).collect();
        let mut users = Users::default();
        for (client, held) in &mut clients {
            held.load_balancer_ips.retain(|ip| self.may_keep(*client, *ip) && users.admit(*ip, *client));
        }
        clients.sort_by_key(|((_, request), _)| request.ips.is_empty());
        for (client @ (service, request), Assigned { load_balancer_ips: ips, problem, .. }) in clients {
            let open: Vec<_> = self.pools_of(service).filter(|pool| !pool.is_disabled).collect();
            let is_offered = |ip: &IpAddr| open.iter().any(|pool| pool.contains(*ip));
            for ip in &request.ips {
                match ips.contains(ip) {
                    true => {}
                    false if !is_offered(ip) => *problem = format!("no CiliumLoadBalancerIPPool offers it {ip}"),
                    false if !self.reserved.contains(ip) && users.admit(*ip, client) => ips.push(*ip),
                    false => *problem = format!("{ip} belongs to a node or another Service: name another address"),
                }
            }
            for family in self.families_of(service).into_iter().filter(|_| request.ips.is_empty()) {
                if ips.iter().any(|ip| is_of(family, *ip)) {
                    continue;
                }
                let shared = users.0.keys().take_while(|_| request.sharing_key.is_some()).copied();
                let shared: Vec<_> = shared.filter(|ip| is_of(family, *ip) && is_offered(ip)).collect();
                let blocks = open.iter().flat_map(|pool| &pool.blocks).filter(|block| is_of(family, *block.start()));
                let all = blocks.flat_map(|block| ascending(*block.start()).take_while(|ip| ip <= block.end()));
                match shared.into_iter().chain(all).find(|ip| !self.reserved.contains(ip) && users.admit(*ip, client)) {
                    Some(ip) => ips.push(ip),
                    None => *problem = format!("no CiliumLoadBalancerIPPool has a free {family} address for it"),
                }
            }
        }
    }

    fn pools_of(&self, service: &Service) -> impl Iterator<Item = &BalancerPool> {
        let labels = service.selectable_labels();
        self.pools.iter().copied().filter(move |pool| pool.services.matches(&labels))
    }

    fn families_of(&self, service: &Service) -> Vec<IpFamily> {
        match &service.cluster_ips[..] {
            [] => service.address_families(self.families),
            ips => IpFamily::ALL.into_iter().filter(|family| ips.iter().any(|ip| is_of(*family, *ip))).collect(),
        }
    }

    fn may_keep(&self, (service, request): Client<'_>, ip: IpAddr) -> bool {
        let has_family = || self.families_of(service).into_iter().any(|family| is_of(family, ip));
        (request.ips.contains(&ip) || (request.ips.is_empty() && has_family()))
            && (self.may_lack_pools || self.pools_of(service).any(|pool| pool.contains(ip)))
    }
}

impl<'a> Users<'a> {
    fn admit(&mut self, ip: IpAddr, client: Client<'a>) -> bool {
        let users = self.0.entry(ip).or_default();
        let fits = users.iter().all(|user| shares_with(*user, client) && shares_with(client, *user));
        users.extend(fits.then_some(client));
        fits
    }
}

fn shares_with((one, request): Client<'_>, (other, others_request): Client<'_>) -> bool {
    let namespace = other.name.namespace();
    request.sharing_key.is_some()
        && request.sharing_key == others_request.sharing_key
        && (one.name.namespace() == namespace || request.shares_with.iter().any(|name| name == "*" || name == namespace))
        && !one.ports.iter().any(|a| other.ports.iter().any(|b| (a.port, a.proto) == (b.port, b.proto)))
        // The address leads to one node, which must have backends of both.
        && (!one.traits.exposure.is_local || (other.traits.exposure.is_local && one.selector == other.selector))
}

fn is_of(family: IpFamily, ip: IpAddr) -> bool {
    ip.is_ipv4() == (family == IpFamily::Ipv4)
}

fn ascending(first: IpAddr) -> impl Iterator<Item = IpAddr> {
    std::iter::successors(Some(first), |ip| match ip {
        IpAddr::V4(ip) => Some(IpAddr::V4(ip.to_bits().checked_add(1)?.into())),
        IpAddr::V6(ip) => Some(IpAddr::V6(ip.to_bits().checked_add(1)?.into())),
    })
}

#[cfg(test)]
pub(crate) mod tests;
