//! Follows one prefix of a mirrored cluster, and decides when keys that are missing from a restored or
//! replaced store may be deleted.
//!
//! Each follower is a future of its own within the mirror's task, so that an event for one does not poll the others.

use std::sync::Arc;
use std::time::Instant;

use clustermesh::Gate;
use kvstore::{Event, Following, Limits, Violation};
use model::ClusterName;
use reflector::{AbsenceProof, Decision, StoreHealth};
use tokio::sync::mpsc;
use wire::Source;
use wire::cluster_config::ClusterConfig;
use wire::key::Resource;

/// Capacity of the channel for orders to a follower. An order that does not fit repeats one that is already waiting.
const ORDERS: usize = 4;

/// The number of a follower, its events, and the limit that the store has violated. Only one message waits at a time,
/// because each may be a page of a list.
pub(super) type Report = (u64, Vec<Event>, Option<Violation>);

pub(super) struct Follow {
    pub(super) number: u64,
    pub(super) resource: Resource,
    /// The prefix in the cluster's store.
    pub(super) source: String,
    pub(super) doubt: AbsenceProof,
    /// Why the prefix is not followed at the moment.
    pub(super) violation: Option<Violation>,
    /// Closing it ends the follower.
    orders: mpsc::Sender<Order>,
}

enum Order {
    AcceptAbsence,
    Relist,
}

// === impl Follow ===

impl Follow {
    /// Follows a resource at the prefix that the cluster's configuration determines. The
    /// returned future is the follower.
    pub(super) fn new(
        number: u64,
        resource: Resource,
        store: Arc<Gate>,
        limits: Limits,
        config: &ClusterConfig,
        cluster: &ClusterName,
        told: mpsc::Sender<Report>,
    ) -> (Self, impl Future<Output = ()> + Send + use<>) {
        let source = if config.cached { Source::Cache(cluster) } else { Source::State }.prefix(resource, cluster);
        let (orders, receiver) = mpsc::channel(ORDERS);
        let following = Following::new(store, source.clone()).within(limits);
        let doubt = match resource {
            _ if config.synced_canaries => AbsenceProof::of_copies(),
            Resource::Services | Resource::ServiceExports | Resource::EndpointSlices => AbsenceProof::of_operator(),
            Resource::Nodes | Resource::Ip | Resource::Identities => AbsenceProof::default(),
        };
        (Self { number, resource, source, doubt, violation: None, orders }, run(number, following, told, receiver))
    }

    /// Notes whether these events show a restored or replaced store.
    pub(super) fn learn(&mut self, now: Instant, events: &[Event], health: &StoreHealth) {
        health.handle_events(now, self.name(), events);
        for event in events {
            match event {
                Event::StoreUnknown => self.doubt.handle_unknown(now),
                Event::Relisted { unproven } => {
                    if self.doubt.handle_relisted(now, *unproven) {
                        self.is_whole(now, health);
                    }
                }
                Event::Created(_) | Event::Modified(_) | Event::Deleted { .. } | Event::ListDone => {}
            }
        }
    }

    /// Decides whether keys that are missing from a restored or replaced store may be deleted.
    pub(super) fn decide(&mut self, now: Instant, health: &StoreHealth) {
        let Some(unproven) = self.doubt.unproven() else { return };
        if self.resource != Resource::Nodes && unproven > 0 {
            health.ask_for_nodes(now);
        }
        match self.doubt.decide(now, &health.evidence(now)) {
            None => {}
            Some(Decision::Relist) => self.order(Order::Relist),
            Some(Decision::Accept) => {
                self.order(Order::AcceptAbsence);
                self.is_whole(now, health);
            }
        }
    }

    /// Lists the nodes again, because the decision on other resources depends on whether all nodes are there.
    pub(super) fn list_nodes(&mut self) {
        if self.resource == Resource::Nodes && self.doubt.unproven().is_none() {
            self.order(Order::Relist);
        }
    }

    fn order(&self, order: Order) {
        self.orders.try_send(order).ok();
    }

    fn is_whole(&self, now: Instant, health: &StoreHealth) {
        if self.resource == Resource::Nodes {
            health.handle_nodes_back(now);
        }
    }

    /// The name of the resource in agents.
    fn name(&self) -> &'static str {
        match self.resource {
            Resource::Nodes => "nodes",
            Resource::Services => "services",
            Resource::Ip => "ip",
            Resource::Identities => "identities",
            Resource::ServiceExports => "service-exports",
            Resource::EndpointSlices => "endpoint-slices",
        }
    }
}

async fn run(number: u64, mut following: Following, told: mpsc::Sender<Report>, mut orders: mpsc::Receiver<Order>) {
    loop {
        tokio::select! {
            events = following.next() => {
                if told.send((number, events, following.violation())).await.is_err() {
                    return;
                }
            }
            order = orders.recv() => match order {
                Some(Order::AcceptAbsence) => following.accept_absence(),
                Some(Order::Relist) => following.relist(),
                None => return,
            },
        }
    }
}
