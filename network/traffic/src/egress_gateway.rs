//! Keeps the kernel's routes to egress gateways as CiliumEgressGatewayPolicies say.

mod routes;

use std::net::IpAddr;

use anyhow::{Context, Result, ensure};
use datapath::egress::{self, Route};
use datapath::kernel::Pinned;
use model::{Gateway, IpFamily, Node};
use netlink::{Netlink, Underlay};
use statedb::Snapshot;
use tokio::sync::watch;

use super::alarm::{INTERVAL, Notice, report};
use crate::Tables;

/// A round looks at all selected pods. The pause after it is this many times as long, unless a local pod waits.
const SHARE: u32 = 20;

pub(super) struct Inputs {
    pub(super) tables: Tables,
    pub(super) own: Node,
    pub(super) ipv6_underlay: bool,
    pub(super) uplinks: watch::Receiver<Vec<Underlay>>,
}

/// Runs until the future is dropped. The kernel keeps the routes of the last agent until the policies are known.
pub(super) async fn run(inputs: Inputs, mut kernel: Pinned) {
    let Tables { traffic_objects, endpoints, node_objects, ips, identities, alarms, .. } = &inputs.tables;
    traffic_objects.wait_for(Snapshot::is_initialised).await;
    node_objects.wait_for(Snapshot::is_initialised).await;
    endpoints.wait_for(Snapshot::is_initialised).await;
    // Rows from the disk may lack the newest pods, so they serve only if the store stays away.
    let _ = tokio::time::timeout(INTERVAL * 5, tables::own_store_listed(ips)).await;
    let [mut policies, mut endpoints, mut ips, mut identities] =
        [traffic_objects.watch(), endpoints.watch(), ips.watch(), identities.watch()];
    let mut written = None;
    loop {
        let began = runtime::now();
        let exit = |gateway: &Gateway, family| exit(&inputs.uplinks.borrow(), gateway, family);
        let (wanted, problem) = routes::compute(&inputs.tables, &inputs.own, inputs.ipv6_underlay, &exit);
        let result = if written.as_ref() == Some(&wanted) { Ok(()) } else { egress::write(&mut kernel, &wanted) };
        written = result.is_ok().then_some(wanted);
        let problem = problem.map_or(Ok(()), |text| Err(Notice(text).into()));
        report(alarms, "egress-gateway", result.context("write the routes to egress gateways").and(problem));
        let others = async {
            runtime::sleep((runtime::now() - began) * SHARE).await;
            tokio::select! {
                () = policies.changed() => {}
                () = ips.changed() => {}
                () = identities.changed() => {}
                () = runtime::sleep(INTERVAL) => {}
            }
        };
        tokio::select! {
            () = endpoints.changed() => {}
            () = others => {}
        }
    }
}

/// How packets of a family leave this node, which is their gateway.
fn exit(uplinks: &[Underlay], gateway: &Gateway, family: IpFamily) -> Result<Route> {
    let device = match (&gateway.interface, gateway.ip) {
        (Some(name), _) => {
            let named = uplinks.iter().find(|uplink| uplink.link.name == *name);
            Some(named.with_context(|| format!("its interface {name} is missing, or not among --devices"))?)
        }
        (None, Some(ip)) => {
            let mut holders = Netlink::open()?.addresses(None)?;
            holders.retain(|(_, net)| net.addr() == ip);
            ensure!(!holders.is_empty(), "no device of this node has its egressIP {ip}");
            uplinks.iter().find(|uplink| holders.iter().any(|(index, _)| *index == uplink.link.index))
        }
        (None, None) => uplinks.first(),
    };
    let of_device = device.and_then(|device| {
        if family == IpFamily::Ipv4 { device.ipv4.map(IpAddr::V4) } else { device.ipv6.map(IpAddr::V6) }
    });
    let source = gateway.ip.filter(|ip| IpFamily::of(*ip) == family).or(of_device);
    let source = source.context("the gateway's device has no address in the family of a destination")?;
    Ok(Route::Here { source, ifindex: device.map(|device| device.link.index) })
}
