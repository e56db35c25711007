//! Keeps the kernel's routes to egress gateways as CiliumEgressGatewayPolicies say.

mod liveness;
mod lost_identities;
mod routes;

use std::collections::BTreeSet;
use std::net::IpAddr;

use anyhow::{Context, Result, ensure};
use datapath::Uplink;
use datapath::egress::{self, Route, Routes};
use datapath::kernel::Pinned;
use model::{Gateway, IpFamily, Node};
use statedb::Snapshot;
use tokio::sync::watch;

use self::liveness::Liveness;
use self::lost_identities::LostIdentities;
use super::alarm::{INTERVAL, Notice, report};
use crate::Tables;

/// A round looks at all selected pods. The pause after it is this many times as long, unless a local pod waits.
const SHARE: u32 = 20;

pub(super) struct Inputs {
    pub(super) tables: Tables,
    pub(super) own: Node,
    pub(super) ipv6_underlay: bool,
    /// Without it no gateway counts as dead. This node still serves the pods of nodes that have it.
    pub(super) has_failover: bool,
    pub(super) uplinks: watch::Receiver<Vec<Uplink>>,
    /// Is told the revision of the endpoints that each round has seen.
    pub(super) revision: watch::Sender<u64>,
}

/// Runs until the future is dropped. The kernel keeps the routes of the last agent until the policies are known.
pub(super) async fn run(inputs: Inputs, mut kernel: Pinned) {
    let Tables { traffic_objects, endpoints, node_objects, ips, identities, alarms, .. } = &inputs.tables;
    traffic_objects.wait_for(Snapshot::is_initialised).await;
    node_objects.wait_for(Snapshot::is_initialised).await;
    endpoints.wait_for(Snapshot::is_initialised).await;
    // Rows from the disk may lack the newest pods, so they serve only if the store stays away.
    let _ = tokio::time::timeout(INTERVAL * 5, tables::own_store_listed(ips)).await;
    let [mut policies, mut endpoints, mut ips] = [traffic_objects.watch(), endpoints.watch(), ips.watch()];
    let (mut identities, mut lost) = (identities.changes(), LostIdentities::default());
    let (mut written, mut liveness) = (None, Liveness::default());
    loop {
        let (began, revision) = (runtime::now(), inputs.tables.endpoints.snapshot().revision());
        let (changes, known) = identities.drain_with_snapshot();
        lost.follow(changes, &inputs.tables.ips.snapshot());
        let routes::Computed { routes: wanted, problem, candidates } = {
            let (exit, dead) = (&|gateway: &Gateway, family| exit(&inputs, gateway, family), &liveness.dead());
            routes::compute(
                &inputs.tables,
                (&known, &lost),
                &routes::ThisNode { own: &inputs.own, ipv6_underlay: inputs.ipv6_underlay, exit, dead },
            )
        };
        if inputs.has_failover {
            liveness.follow(&candidates);
        }
        let result = if written.as_ref() == Some(&wanted) { Ok(()) } else { egress::write(&mut kernel, &wanted) };
        let filters = accept_replies(&inputs.uplinks.borrow(), &wanted);
        written = result.is_ok().then_some(wanted);
        // Also after a failure, which would otherwise keep all pods from starting.
        inputs.revision.send_if_modified(|known| std::mem::replace(known, revision) != revision);
        let problem = problem.map_or(Ok(()), |text| Err(Notice(text).into()));
        report(
            alarms,
            "egress-gateway",
            result.context("write the routes to egress gateways").and(filters).and(problem),
        );
        let others = async {
            runtime::sleep((runtime::now() - began) * SHARE).await;
            tokio::select! {
                () = policies.changed() => {}
                () = ips.changed() => {}
                () = identities.wait() => {}
                () = runtime::sleep(INTERVAL) => {}
            }
        };
        tokio::select! {
            () = endpoints.changed() => {}
            () = liveness.changed() => {}
            () = others => {}
        }
    }
}

/// Replies arrive at the gateway's device, which need not be that of the default route.
fn accept_replies(uplinks: &[Uplink], routes: &Routes) -> Result<()> {
    let exits =
        routes.values().filter_map(|route| if let Route::Here { ifindex, .. } = route { *ifindex } else { None });
    let exits: BTreeSet<u32> = exits.collect();
    let mut devices = uplinks.iter().skip(1).filter(|uplink| exits.contains(&uplink.index));
    Ok(devices.try_for_each(|uplink| datapath::accept_other_return_path(&uplink.name))?)
}

/// How packets of a family leave this node, which is their gateway.
fn exit(inputs: &Inputs, gateway: &Gateway, family: IpFamily) -> Result<Route> {
    let (uplinks, addresses) = (inputs.uplinks.borrow(), inputs.tables.network.addresses.snapshot());
    let holders = |ip: IpAddr| addresses.iter().filter(move |address| address.ip == ip).map(|address| address.device);
    let device = match (&gateway.interface, gateway.ip) {
        (Some(name), _) => {
            let named = uplinks.iter().find(|uplink| uplink.name == *name);
            Some(named.with_context(|| format!("its interface {name} is missing, or not among --devices"))?)
        }
        (None, Some(ip)) => {
            ensure!(holders(ip).next().is_some(), "no device of this node has its egressIP {ip}");
            uplinks.iter().find(|uplink| uplink.has_router && holders(ip).any(|index| index == uplink.index))
        }
        (None, None) => uplinks.first(),
    };
    let of_device = device.and_then(|device| {
        let ip = if family == IpFamily::Ipv4 { device.ipv4.map(IpAddr::V4) } else { device.ipv6.map(IpAddr::V6) }?;
        // A device without an address borrows one. That is not what a policy means that names it.
        let has_own = addresses.iter().any(|it| {
            it.device == device.index
                && it.ip.is_ipv4() == ip.is_ipv4()
                && it.is_lasting
                && crate::uplinks::is_routable(it.ip)
        });
        (has_own || gateway.interface.is_none()).then_some(ip)
    });
    let source = gateway.ip.filter(|ip| IpFamily::of(*ip) == family).or(of_device);
    let source = source.context("the gateway's device has no address in the family of a destination")?;
    Ok(Route::Here { source, ifindex: device.map(|device| device.index) })
}
