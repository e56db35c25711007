//! The task that computes the frontends.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::PathBuf;
use std::time::Duration;

use model::ServiceName;
use statedb::{Change, Initializer, Reader, Row, Snapshot, Watch, Writer};
use tables::{
    Alarm, BackendSet, Endpoint, Frontend, RemoteService, RemoteSlice, ServiceAddresses, ServiceExposure,
    ServiceListeners, ServiceRow,
};
use tokio::sync::watch;

use crate::addresses_in_use::AddressesInUse;
use crate::lingering::Lingering;
use crate::listeners::redirect;
use crate::local_redirects::{RedirectInputs, Redirects};
use crate::room::Room;
use crate::udp_routes::Targets;
use crate::{Location, MapSizes, OwnNode, frontends, host_ports, missing_address, precedence};

/// The tables that [`run_frontends`] reads and writes, and its settings.
pub struct FrontendInputs {
    /// Services.
    pub services: Reader<ServiceRow>,
    /// Addresses assigned to services that name none.
    pub addresses: Reader<ServiceAddresses>,
    /// Likewise node ports and addresses of load balancers.
    pub exposures: Reader<ServiceExposure>,
    /// The pods of this node, for their host ports.
    pub endpoints: Reader<Endpoint>,
    /// Local backends by source.
    pub backends: Reader<BackendSet>,
    /// Services that remote clusters share.
    pub remote: Reader<RemoteService>,
    /// EndpointSlices of remote clusters that export backends in this form.
    pub remote_slices: Reader<RemoteSlice>,
    /// Services that lead to Envoy.
    pub listeners: Reader<ServiceListeners>,
    /// With local redirect policies.
    pub redirects: Option<RedirectInputs>,
    /// How long clients outside are still served at an address that goes.
    pub linger: Duration,
    /// The resulting frontends.
    pub frontends: Writer<Frontend>,
    /// Receives an alarm for each service that lacks its address, or room.
    pub alarms: Writer<Alarm>,
    /// How much the kernel holds.
    pub sizes: MapSizes,
    /// The file with the services that hold contested addresses. A restart does not change the holders.
    pub precedence: PathBuf,
    /// The node whose clients are served. Without one, no backend is local.
    pub own_node: Option<OwnNode>,
}

/// Computes the frontends; runs until the future is dropped.
///
/// Writes nothing until services and local backends are complete. Otherwise, a restarted agent would remove frontends
/// that the kernel still serves.
pub fn run_frontends(tables: FrontendInputs) -> impl Future<Output = ()> + Send + 'static {
    let announced = tables.frontends.announce("services");
    let alarms = missing_address::run(tables.services.clone(), tables.addresses.clone(), tables.alarms.clone());
    async {
        tokio::join!(balance(tables, announced), alarms);
    }
}

async fn balance(tables: FrontendInputs, announced: Initializer<Frontend>) {
    let mut announced = Some(announced);
    tables.services.wait_for(Snapshot::is_initialised).await;
    tables.backends.wait_for(Snapshot::is_initialised).await;
    tables.endpoints.wait_for(Snapshot::is_initialised).await;
    tables.listeners.wait_for(Snapshot::is_initialised).await;
    if let Some(inputs) = &tables.redirects {
        inputs.objects.wait_for(Snapshot::is_initialised).await;
        inputs.pods.wait_for(Snapshot::is_initialised).await;
    }
    let mut of_redirects = tables.redirects.as_ref().map(|inputs| [inputs.objects.watch(), inputs.pods.watch()]);
    let (mut redirects, mut redirect_alarms) = (Redirects::default(), BTreeSet::new());
    let mut lingering = Lingering::new(tables.linger);
    let mut listeners = tables.listeners.changes();
    let (mut exposures, mut endpoints) = (tables.exposures.changes(), tables.endpoints.changes());
    let (mut of_pods, mut udp_routes) = (BTreeMap::new(), Vec::<model::UdpRoute>::new());
    let mut services = tables.services.changes();
    let mut addresses = tables.addresses.changes();
    let mut backends = tables.backends.changes();
    let mut remote = tables.remote.changes();
    let mut slices = tables.remote_slices.changes();
    let mut own_node = tables.own_node.as_ref().map(|own| (own.nodes.watch(), own.floating_ips.clone()));
    let mut here = Location::default();
    let mut of_slice = BTreeMap::new();
    let mut addresses_in_use = AddressesInUse::default();
    let mut room = Room::new(tables.sizes);
    let mut first = precedence::load(&tables.precedence);
    loop {
        let time = runtime::now();
        let mut look_at = lingering.due(time);
        let (changed, all_services) = services.drain_with_snapshot();
        // Process services in the order in which they appeared, because the first one gets a contested address.
        let in_order: Vec<ServiceName> = changed.iter().map(|change| change.row().key()).collect();
        look_at.extend(in_order.iter().cloned());
        let (changed, all_addresses) = addresses.drain_with_snapshot();
        look_at.extend(changed.iter().map(|change| change.row().key()));
        let (changed, all_exposures) = exposures.drain_with_snapshot();
        look_at.extend(changed.iter().map(|change| change.row().key()));
        let (changed, all_listeners) = listeners.drain_with_snapshot();
        look_at.extend(changed.iter().map(|change| change.row().key()));
        if !changed.is_empty() {
            udp_routes = all_listeners.iter().flat_map(|row| row.udp.clone()).collect();
        }
        let (changed, all_backends) = backends.drain_with_snapshot();
        look_at.extend(changed.iter().map(|change| change.row().service.clone()));
        let (changed, all_remote) = remote.drain_with_snapshot();
        look_at.extend(changed.iter().map(|change| change.row().service.name.clone()));
        let (changed, all_slices) = slices.drain_with_snapshot();
        for change in &changed {
            // The slice may have moved to another service, so update the old one, too.
            let now = matches!(change, Change::Upsert(_)).then(|| change.row().slice.service()).flatten();
            look_at.extend(now.clone());
            let key = change.row().key();
            look_at.extend(match now {
                Some(service) => of_slice.insert(key, service),
                None => of_slice.remove(&key),
            });
        }
        let now = tables.own_node.as_ref().map(OwnNode::location).unwrap_or_default();
        let (changed, pods) = endpoints.drain_with_snapshot();
        if here != now || changed.iter().any(|change| !change.row().host_ports.is_empty()) {
            let before = std::mem::replace(&mut of_pods, host_ports::frontends(&pods, &now));
            look_at.extend(before.into_keys().chain(of_pods.keys().cloned()));
        }
        let current = tables.redirects.as_ref().map(|inputs| Redirects::read(inputs, &pods, &now)).unwrap_or_default();
        if current != redirects {
            look_at.extend(redirects.names().chain(current.names()));
            redirects = current;
        }
        if here != now {
            here = now;
            look_at.extend(all_services.iter().map(|row| row.key()));
        }
        let followers =
            udp_routes.iter().filter(|route| route.backends.iter().any(|(name, ..)| look_at.contains(name)));
        look_at.extend(followers.map(|route| route.service.clone()).collect::<Vec<_>>());
        let targets = Targets {
            services: &all_services,
            backends: &all_backends,
            remote: &all_remote,
            slices: &all_slices,
            here: &here,
        };
        // Services that held a contested address before the restart come first, so that they keep it.
        let mut queue: VecDeque<ServiceName> = std::mem::take(&mut first).into();
        queue.extend(in_order);
        queue.retain(|name| look_at.remove(name));
        queue.extend(look_at);
        let make = |name: &ServiceName| {
            let key = name.to_string();
            let mut made = all_services.get(name).map_or(Some(Vec::new()), |row| {
                let local = all_backends.by("service", key.as_str()).map(|set| &**set);
                let shared = all_remote.by("service", key.as_str()).map(|row| &**row);
                let sliced = all_slices.by("service", key.as_str()).map(|row| &**row);
                let given = all_addresses.get(name).map_or(&[][..], |row| &row.ips);
                let mut service = Cow::Borrowed(&*row.service);
                if let Some(exposure) = all_exposures.get(name) {
                    service.to_mut().traits.exposure.complete(&exposure.assigned);
                }
                let mut made = frontends(&service, given, local, shared, sliced, &here)?;
                if let Some(listeners) = all_listeners.get(name) {
                    made.iter_mut().for_each(|frontend| redirect(frontend, &service, listeners));
                    made.iter_mut().for_each(|frontend| targets.forward(frontend, &service, listeners));
                }
                Some(made)
            })?;
            redirects.apply(name, all_services.get(name).map(|row| &*row.service), &mut made);
            made.extend(of_pods.get(name).into_iter().flatten().cloned());
            Some(made)
        };
        let served = tables.frontends.reader().snapshot();
        let mut make = |name: &ServiceName| {
            let mut made = make(name);
            let key = name.to_string();
            match &mut made {
                Some(made) => lingering.extend(time, name, served.by("service", key.as_str()).map(|row| &**row), made),
                None => lingering.forget(name),
            }
            made
        };
        tables.frontends.write(|txn| {
            // While room is short, frontends are only measured at first, and made again for the Services that get room.
            let mut undecided = VecDeque::new();
            while let Some(name) = queue.pop_front() {
                let made = make(&name);
                room.note(&name, made.as_deref());
                match made.filter(|_| undecided.is_empty() && !room.is_tight()) {
                    Some(made) => queue.extend(addresses_in_use.replace(txn, &name, made, &here)),
                    None => undecided.push_back(name),
                }
            }
            undecided.extend(room.share(&tables.alarms));
            while let Some(name) = undecided.pop_front() {
                let made = if room.is_left_out(&name) { None } else { make(&name) };
                undecided.extend(addresses_in_use.replace(txn, &name, made.unwrap_or_default(), &here));
            }
        });
        let alarms = redirects.alarms(&all_services, &tables.frontends.reader().snapshot());
        tables::replace_alarms(&tables.alarms, &mut redirect_alarms, alarms);
        let conflicts = &mut addresses_in_use.conflicts;
        if conflicts.take_changed() {
            conflicts.update_alarms(&tables.alarms);
            precedence::save(&tables.precedence, conflicts.holders());
        }
        // Do not wait for remote clusters. They only add backends, never addresses, so a cluster that is down must not
        // delay the removal of deleted services. But wait for our own store if a service lacks its address, because the
        // kernel may still serve it.
        if all_services.is_initialised()
            && all_backends.is_initialised()
            && (all_addresses.is_initialised()
                || missing_address::lacking(&all_services, &all_addresses).next().is_none())
            && (all_exposures.is_initialised()
                || tables.own_node.is_none()
                || all_services
                    .iter()
                    .all(|row| !row.service.wants_exposure() || all_exposures.get(&row.key()).is_some()))
            && let Some(announced) = announced.take()
        {
            announced.done();
        }
        tokio::select! {
            () = services.wait() => {}
            () = addresses.wait() => {}
            () = backends.wait() => {}
            () = exposures.wait() => {}
            () = listeners.wait() => {}
            () = endpoints.wait() => {}
            () = remote.wait() => {}
            () = slices.wait() => {}
            () = changed_location(&mut own_node) => {}
            () = changed_either(&mut of_redirects) => {}
            () = runtime::sleep_until(lingering.poll_timeout()) => {}
        }
    }
}

async fn changed_either(watches: &mut Option<[Watch; 2]>) {
    let Some([one, other]) = watches else { return std::future::pending().await };
    tokio::select! {
        () = one.changed() => {}
        () = other.changed() => {}
    }
}

async fn changed_location<T>(own_node: &mut Option<(Watch, watch::Receiver<T>)>) {
    let Some((nodes, floating_ips)) = own_node else { return std::future::pending().await };
    tokio::select! {
        () = nodes.changed() => {}
        Ok(()) = floating_ips.changed() => {}
    }
}

#[cfg(test)]
pub(crate) mod tests;
