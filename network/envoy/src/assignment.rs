//! The backends of one cluster of a CiliumEnvoyConfig.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::{IpAddr, SocketAddr};

use model::{ServiceName, ServicePort};
use serde_json::json;
use tables::EnvoyBackends;

use crate::resource::{Kind, Resource};

#[derive(Debug, Clone)]
pub(crate) struct Assignment {
    /// Of its resource.
    pub(crate) name: String,
    pub(crate) service: ServiceName,
    /// Numbers or names of the Service's ports; empty for all.
    pub(crate) ports: Vec<String>,
    /// The cluster's sources. It gets the backends of the first family that has any, since a pod has addresses in both.
    pub(crate) ips: Vec<IpAddr>,
    pub(crate) keeps_source: bool,
}

impl Assignment {
    pub(crate) fn count(&self, row: &EnvoyBackends) -> usize {
        self.backends(row, |_| true).iter().map(Vec::len).sum()
    }

    /// By priority.
    fn backends(&self, row: &EnvoyBackends, mut is_usable: impl FnMut(SocketAddr) -> bool) -> [Vec<SocketAddr>; 2] {
        let is_meant = |port: &ServicePort| {
            self.ports.is_empty() || self.ports.iter().any(|it| *it == port.name || it.parse() == Ok(port.port))
        };
        let mut all = [0, 1].map(|priority| {
            let all = row.ports.iter().filter(|(port, _)| is_meant(port)).flat_map(|(_, backends)| &backends[priority]);
            all.copied().filter(|backend| is_usable(*backend)).collect::<Vec<_>>()
        });
        let family =
            self.ips.iter().map(IpAddr::is_ipv4).find(|is_ipv4| all[0].iter().any(|it| it.is_ipv4() == *is_ipv4));
        all.iter_mut().for_each(|all| all.retain(|backend| Some(backend.is_ipv4()) == family));
        all
    }

    /// With at most `most` backends. Without any, Envoy answers 503 at once.
    pub(crate) fn resource(
        &self,
        row: &EnvoyBackends,
        mut most: usize,
        is_usable: impl FnMut(SocketAddr) -> bool,
    ) -> Resource {
        let mut all = self.backends(row, is_usable);
        for backends in &mut all {
            if backends.len() > most {
                // Each node chooses others.
                backends.sort_by_cached_key(|at| BuildHasherDefault::<DefaultHasher>::new().hash_one((&self.ips, at)));
                backends.truncate(most);
            }
            most -= backends.len();
        }
        let endpoint = |at: &SocketAddr| json!({"endpoint": {"address": {"socket_address": {"address": at.ip(), "port_value": at.port()}}}});
        // Algorithms that weigh localities leave out those without a weight.
        let locality = |(priority, all): (usize, &Vec<SocketAddr>)| json!({"lb_endpoints": Vec::from_iter(all.iter().map(endpoint)), "load_balancing_weight": 1, "priority": priority});
        let localities = all.iter().enumerate().filter(|(_, all)| !all.is_empty()).map(locality);
        Resource::new(Kind::Endpoints, &self.name, json!({"endpoints": Vec::from_iter(localities)}))
    }
}
