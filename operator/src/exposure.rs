//! Gives Services addresses from CiliumLoadBalancerIPPools and, without Kubernetes, node ports.
//!
//! With an API server the result goes to each Service's [`status`], and otherwise to the [`store`].

pub(crate) mod status;
pub(crate) mod store;

use std::net::IpAddr;
use std::time::Duration;

use ipam::BalancerIps;
use model::{Assigned, Families, Service};
use statedb::{Snapshot, Watch};
use tables::TrafficSpec;

use crate::database::Tables;

/// The delay from a change to the next decision, which looks at all Services.
const BURST: Duration = Duration::from_millis(200);

/// What decisions are made from.
struct Objects<'a> {
    tables: &'a Tables,
    changes: [Watch; 3],
}

impl<'a> Objects<'a> {
    /// Waits until all are known.
    async fn read(tables: &'a Tables) -> Self {
        tables.services.read.wait_for(Snapshot::is_initialised).await;
        tables.traffic_objects.read.wait_for(Snapshot::is_initialised).await;
        tables.nodes.read.wait_for(|nodes| nodes.is_initialised() && !nodes.is_empty()).await;
        let changes = [tables.services.read.watch(), tables.traffic_objects.read.watch(), tables.alarms.read.watch()];
        Self { tables, changes }
    }

    async fn changed(&mut self) {
        let [services, pools, alarms] = &mut self.changes;
        tokio::select! {
            () = services.changed() => {}
            () = pools.changed() => {}
            () = alarms.changed() => {}
        }
        runtime::sleep(BURST).await;
    }

    /// Whether an object was refused, or a directory cannot be read.
    fn may_lack_some(&self) -> bool {
        self.tables.alarms.read.snapshot().iter().any(|alarm| alarm.degrades && alarm.name.starts_with("k8s/"))
    }

    /// Updates the addresses of the Services that `is_ours` selects. Those of all others are not given out, nor `held_back`.
    fn assign_ips(
        &self,
        services: &mut [(&Service, Assigned)],
        is_ours: impl Fn(&Service) -> bool,
        held_back: &[IpAddr],
    ) {
        let (objects, nodes) = (self.tables.traffic_objects.read.snapshot(), self.tables.nodes.read.snapshot());
        let pools =
            objects.iter().filter_map(|row| if let TrafficSpec::Pool(pool) = &row.spec { Some(pool) } else { None });
        let has = |ipv4| nodes.iter().flat_map(|row| row.node.pod_cidrs()).any(|cidr| cidr.is_ipv4() == ipv4);
        let mut ips = BalancerIps {
            pools: pools.collect(),
            reserved: nodes.iter().flat_map(|row| &row.node.addresses).map(|address| address.ip).collect(),
            // Without any node there is no reason to take an address away.
            families: Families { ipv4: has(true) || !has(false), ipv6: has(false) || !has(true) },
            may_lack_pools: self.may_lack_some(),
        };
        ips.reserved.extend(held_back);
        for (service, held) in services.iter_mut() {
            held.problem.clear();
            if !is_ours(service) {
                held.load_balancer_ips.clear();
                let exposure = &service.traits.exposure;
                ips.reserved.extend(exposure.load_balancer_ips.iter().chain(&exposure.external_ips));
            }
        }
        ips.assign(services.iter_mut().filter(|(service, _)| is_ours(service)).map(|(service, held)| (*service, held)));
    }
}
