//! Counts flows by service, port and verdict, and remembers what a page has not been told yet.

use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher, RandomState};

use hubble_flows::pb::{Flow, TrafficDirection};
use serde::Serialize;

use crate::row::{self, FlowId, Outcome};
use crate::service::{End, Service};

/// Links of flows that passed, and as many of denied ones: so a busy mesh cannot hide a drop. Each adds at most two services.
const MAX_LINKS: usize = 5000;
/// Links between two services, likewise. A port scan would fill the map, so further ports share one link.
const MAX_PORTS: usize = 16;

#[derive(Default)]
pub(crate) struct Map {
    /// Services are found by a keyed hash of their names, which costs no allocation for a flow.
    hasher: RandomState,
    /// The number of each service, and whether it has the name of its workload.
    services: HashMap<u64, (usize, bool)>,
    /// The links by source, destination and whether they are denied.
    between: HashMap<(usize, usize, bool), Vec<usize>>,
    links: Vec<Link>,
    /// Links of flows that passed, and of denied ones.
    counts: [usize; 2],
    new_services: Vec<Service>,
    changed_links: BTreeSet<usize>,
    /// Flows for which there was no room.
    pub(crate) left_out: u64,
}

/// The flows from one service to a port of another that had the same verdict.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Link {
    id: usize,
    from: usize,
    to: usize,
    port: String,
    verdict: Outcome,
    count: u64,
    /// The time of the latest, in milliseconds since 1970.
    last: i64,
    #[serde(skip_serializing_if = "String::is_empty")]
    reason: String,
    /// The policies that last decided in each direction.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    egress: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    ingress: Vec<String>,
    /// The latest, if they were denied.
    #[serde(skip_serializing_if = "Option::is_none")]
    flow: Option<FlowId>,
}

impl Map {
    /// A link points from the client to the server. So packets that passed count only if they are known to be the client's.
    pub(crate) fn add(&mut self, flow: &Flow) {
        let verdict = Outcome::of(flow);
        if !flow.is_denied() && (verdict == Outcome::Traced || flow.is_reply != Some(false)) {
            return;
        }
        let Some(id) = self.link(flow, verdict) else {
            self.left_out += 1;
            return;
        };
        self.changed_links.insert(id);
        let (link, time) = (&mut self.links[id], row::millis(flow));
        link.count += 1;
        if flow.is_denied() && time >= link.last {
            (link.reason, link.flow) = (row::reason(flow), Some(FlowId::of(flow)));
        }
        link.last = link.last.max(time);
        if !flow.policies().is_empty() {
            // One side drops a packet, so what the other side said earlier no longer holds.
            if verdict == Outcome::Dropped {
                (link.egress, link.ingress) = Default::default();
            }
            let is_egress = flow.traffic_direction() == TrafficDirection::Egress;
            *(if is_egress { &mut link.egress } else { &mut link.ingress }) = row::policies(flow);
        }
    }

    /// What is new or has changed since the last call.
    pub(crate) fn take_changes(&mut self) -> (Vec<Service>, Vec<Link>) {
        let links = std::mem::take(&mut self.changed_links).into_iter().map(|id| self.links[id].clone()).collect();
        (std::mem::take(&mut self.new_services), links)
    }

    /// Finds or makes the link of a flow.
    fn link(&mut self, flow: &Flow, verdict: Outcome) -> Option<usize> {
        let is_denied = flow.is_denied();
        let has_room = self.counts[usize::from(is_denied)] < MAX_LINKS;
        let [from, to] = End::both(flow).map(|end| self.service(end, has_room));
        let (from, to, mut port) = (from?, to?, row::port(flow));
        let known = self.between.get(&(from, to, is_denied)).map_or(&[][..], Vec::as_slice);
        let find = |port: &str| {
            known.iter().copied().find(|id| self.links[*id].port == port && self.links[*id].verdict == verdict)
        };
        if known.len() >= MAX_PORTS && find(&port).is_none() {
            "other ports".clone_into(&mut port);
        }
        let found = find(&port);
        if found.is_some() || !has_room {
            return found;
        }
        let (id, (count, last, reason, egress, ingress, flow)) = (self.links.len(), Default::default());
        self.links.push(Link { id, from, to, port, verdict, count, last, reason, egress, ingress, flow });
        self.between.entry((from, to, is_denied)).or_default().push(id);
        self.counts[usize::from(is_denied)] += 1;
        Some(id)
    }

    fn service(&mut self, end: End<'_>, has_room: bool) -> Option<usize> {
        let key = self.hasher.hash_one(end.key);
        let id = match self.services.get(&key) {
            Some(&(id, has_workload)) if has_workload || !end.knows_workload() => return Some(id),
            Some(&(id, _)) => id,
            None => has_room.then_some(self.services.len())?,
        };
        self.services.insert(key, (id, end.knows_workload()));
        self.new_services.push(end.service(id));
        Some(id)
    }
}
