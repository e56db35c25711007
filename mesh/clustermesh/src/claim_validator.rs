//! What a remote cluster may claim: nothing that is ours, nothing that is a third cluster's, and, where its own nodes declare
//! CIDRs, nothing outside of them. [`Trust`] says how much of that is checked.
//!
//! Our own cluster's claims win, whichever were known first. Between two remote clusters the first claim holds. A cluster whose
//! nodes declare no CIDR, because its addresses come from elsewhere, is only kept off what is others'.
//!
//! [`Trust`]: crate::Trust

mod address_rules;
mod backend_counts;
mod claim_registry;
mod claims;
#[cfg(test)]
mod tests;

use std::net::IpAddr;
use std::sync::Arc;

use model::{AddressKind, ClusterName, EndpointSlice, GlobalService, IpEntry, Node, Prefix, ServiceName};
use parking_lot::Mutex;
use reflector::{AddressError, Admitted, ClaimError, ClaimValidator, ClaimsVersion, LeftOut};
use statedb::Reader;
use tables::{RemoteService, RemoteSlice};
use tokio::sync::watch;

use crate::Trust;
use address_rules::{SHARED_IDENTITIES, usable};
use backend_counts::{BackendCounts, BackendOwner};
pub use claim_registry::ClaimRegistry;
use claims::Claims;

/// Backends of one service in one cluster: Kubernetes holds 100 in a slice and is tested to 5,000 nodes.
pub const MAX_SERVICE_BACKENDS: usize = 4096;

/// Backends of all services of one cluster: a third of what the kernel's map holds for all of them.
pub const MAX_CLUSTER_BACKENDS: usize = 20_000;

/// Checks what one remote cluster claims.
pub(crate) struct RemoteClaimValidator {
    cluster: ClusterName,
    trust: Trust,
    registry: Arc<ClaimRegistry>,
    /// The tables that show which services and slices are gone. Without them, each is [forgotten](Self::forget) by name.
    tables: Option<(Reader<RemoteService>, Reader<RemoteSlice>)>,
    backends: Mutex<BackendCounts>,
}

// === impl RemoteClaimValidator ===

impl RemoteClaimValidator {
    pub(crate) fn new(
        cluster: ClusterName,
        trust: Trust,
        registry: Arc<ClaimRegistry>,
        tables: Option<(Reader<RemoteService>, Reader<RemoteSlice>)>,
    ) -> Arc<Self> {
        Arc::new(Self { cluster, trust, registry, tables, backends: Mutex::default() })
    }

    /// The backends of this service or slice count no longer; `None`: those of all.
    pub(crate) fn forget(&self, name: Option<&ServiceName>) {
        let mut backends = self.backends.lock();
        match name {
            Some(name) => backends.remove(name),
            None => *backends = BackendCounts::default(),
        }
    }

    /// Whether the cluster may have this at all.
    fn may_have(&self, claims: &Claims, prefix: Prefix) -> Result<(), AddressError> {
        let Self { cluster, trust, .. } = self;
        usable(prefix)?;
        claims.foreign(cluster, prefix, *trust == Trust::Compatible)?;
        match (claims.pinned(cluster), trust) {
            (_, Trust::Compatible) | ([], Trust::Declared) => Ok(()),
            ([], Trust::Pinned) => Err(AddressError::NothingPinned { prefix, cluster: cluster.clone() }),
            (pins, _) if pins.iter().any(|pin| pin.covers(prefix)) => Ok(()),
            _ => Err(AddressError::OutsidePinned { prefix, cluster: cluster.clone() }),
        }
    }

    /// Private addresses are used again at other sites, so it must be pinned, or in a network that leads to its node anyway.
    fn may_float(&self, claims: &Claims, node: &Node, ip: IpAddr) -> Result<(), AddressError> {
        self.may_have(claims, ip.into())?;
        let networks = node
            .ips(AddressKind::InternalIp)
            .filter_map(|own| Prefix::try_new(own, if own.is_ipv4() { 24 } else { 64 }).ok());
        let mut ranges = networks.chain(claims.pinned(&self.cluster).iter().copied());
        match ranges.any(|range| range.contains(ip)) {
            true => Ok(()),
            false => Err(AddressError::FloatsElsewhere { prefix: ip.into(), cluster: self.cluster.clone() }),
        }
    }

    /// Whether it lies in what the cluster's nodes declare, if they declare anything.
    fn is_declared(&self, claims: &Claims, prefix: Prefix) -> Result<(), AddressError> {
        let cluster = &self.cluster;
        if self.trust != Trust::Compatible
            && claims.declares(cluster, prefix.family())
            && !claims.covers(cluster, prefix)
        {
            return Err(AddressError::OutsideNodes { prefix, cluster: cluster.clone() });
        }
        Ok(())
    }

    /// Whether a backend's address can be the cluster's.
    fn is_theirs(&self, claims: &Claims, ip: IpAddr) -> Result<(), AddressError> {
        self.may_have(claims, ip.into()).and_then(|()| self.is_declared(claims, ip.into()))
    }

    /// Whether a backend may be used; one that may not is added to `left_out`.
    fn keep(&self, claims: &Claims, ip: IpAddr, left_out: &mut LeftOut) -> bool {
        self.is_theirs(claims, ip).map_err(|why| left_out.add(why)).is_ok()
    }

    /// Counts backends, unless there would be too many.
    fn count(&self, owner: BackendOwner, count: usize) -> Result<(), ClaimError> {
        let mut backends = self.backends.lock();
        if backends.take(&owner, count, MAX_CLUSTER_BACKENDS) {
            return Ok(());
        }
        // What has gone meanwhile counts no longer.
        if let Some((services, slices)) = &self.tables {
            let (services, slices) = (services.snapshot(), slices.snapshot());
            backends.forget(|owner| match owner {
                BackendOwner::Service(name) => services.get(&(name.clone(), self.cluster.clone())).is_none(),
                BackendOwner::Slice(name) => slices.get(&(name.clone(), self.cluster.clone())).is_none(),
            });
        }
        if backends.take(&owner, count, MAX_CLUSTER_BACKENDS) {
            return Ok(());
        }
        let (others, cluster, limit) = (backends.total(), self.cluster.clone(), MAX_CLUSTER_BACKENDS);
        Err(ClaimError::TooManyBackendsInSum { count, others, cluster, limit })
    }
}

impl ClaimValidator for RemoteClaimValidator {
    fn node(&self, node: &Node) -> Result<(), ClaimError> {
        let claims = self.registry.claims();
        for cidr in node.pod_cidrs() {
            self.may_have(&claims, cidr).map_err(|why| ClaimError::PodCidr { cidr, why })?;
        }
        let special = node.health_ips().chain(node.ingress_ips());
        for ip in node.addresses.iter().map(|address| address.ip).chain(special) {
            self.may_have(&claims, ip.into()).map_err(|why| ClaimError::NodeAddress { ip, why })?;
        }
        Ok(())
    }

    fn floating(&self, node: &mut Arc<Node>) -> Option<ClaimError> {
        let claims = self.registry.claims();
        let refusal =
            |ip: IpAddr| self.may_float(&claims, node, ip).err().map(|why| ClaimError::NodeAddress { ip, why });
        let first = node.floating_addresses().find_map(|address| refusal(address.ip))?;
        let kept: Vec<_> = node.floating_addresses().filter(|address| refusal(address.ip).is_none()).collect();
        Arc::make_mut(node).set_floating_addresses(&kept);
        Some(first)
    }

    fn ip(&self, entry: &IpEntry) -> Result<(), ClaimError> {
        let (claims, prefix, cluster) = (self.registry.claims(), entry.prefix, &self.cluster);
        self.may_have(&claims, prefix).map_err(ClaimError::Address)?;
        if entry.identity.is_reserved() {
            let id = entry.identity;
            if !SHARED_IDENTITIES.contains(&id) {
                return Err(ClaimError::ReservedIdentity(id));
            }
            if self.trust != Trust::Compatible && !claims.covers(cluster, prefix) {
                return Err(ClaimError::ReservedIdentityOutside { id, prefix, cluster: cluster.clone() });
            }
        }
        self.is_declared(&claims, prefix).map_err(ClaimError::Address)?;
        match entry.host_ip {
            Some(host) if self.trust != Trust::Compatible && !claims.is_node(cluster, host) => {
                Err(ClaimError::UnknownHost { host, cluster: cluster.clone() })
            }
            _ => Ok(()),
        }
    }

    fn service(&self, mut service: GlobalService) -> Admitted<GlobalService> {
        check_count(service.backends.len(), "service")?;
        let mut left_out = LeftOut::default();
        let claims = self.registry.claims();
        service.backends.retain(|ip, _| self.keep(&claims, *ip, &mut left_out));
        self.count(BackendOwner::Service(service.name.clone()), service.backends.len())?;
        Ok((service, left_out.into_error()))
    }

    fn slice(&self, mut slice: EndpointSlice) -> Admitted<EndpointSlice> {
        let count = |slice: &EndpointSlice| slice.endpoints.iter().map(|endpoint| endpoint.addresses.len()).sum();
        check_count(count(&slice), "slice")?;
        let mut left_out = LeftOut::default();
        let claims = self.registry.claims();
        for endpoint in &mut slice.endpoints {
            endpoint.addresses.retain(|ip| self.keep(&claims, *ip, &mut left_out));
        }
        self.count(BackendOwner::Slice(slice.name.clone()), count(&slice))?;
        Ok((slice, left_out.into_error()))
    }

    fn versions(&self) -> watch::Receiver<ClaimsVersion> {
        self.registry.versions()
    }
}

fn check_count(count: usize, what: &'static str) -> Result<(), ClaimError> {
    if count > MAX_SERVICE_BACKENDS {
        return Err(ClaimError::TooManyBackends { count, limit: MAX_SERVICE_BACKENDS, what });
    }
    Ok(())
}
