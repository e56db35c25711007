//! Reads the Nodes that matter to the placer now. In a large cluster whose members are in place, these are a few.

use std::collections::BTreeSet;

use anyhow::Result;
use k8s::Connection;

use super::node::{self, CONTROL_PLANE, LABEL, Node, Nodes, Selector, ZONE};
use super::record::Members;
use super::stalls::Stalls;
use super::workload::Workload;

/// Workers in one list.
const WORKERS: usize = 100;

pub(super) struct Candidates<'a> {
    pub(super) connection: &'a Connection,
    pub(super) selector: &'a Selector,
    pub(super) workload: &'a Workload<'a>,
    pub(super) stalls: &'a Stalls,
    /// The most members that there should be.
    pub(super) limit: usize,
}

impl Candidates<'_> {
    pub(super) async fn read(&self, members: &Members, pinned_before: Option<&String>) -> Result<Nodes> {
        let mut nodes = self.list(&format!("labelSelector={LABEL}%3Dtrue")).await?;
        let named = members.values().flat_map(|member| &member.disk).flat_map(|disk| &disk.others);
        for name in members.keys().chain(named).chain(&self.selector.only_node).chain(pinned_before) {
            if !nodes.contains_key(name) {
                nodes.extend(self.list(&format!("fieldSelector=metadata.name%3D{name}")).await?);
            }
        }
        let is_at_risk = |name: &String| members[name].loss.is_some() || !nodes.get(name).is_some_and(Node::is_usable);
        let may_move = members.is_empty() || members.keys().any(is_at_risk);
        if self.selector.only_node.is_none() && (may_move || members.len() < self.limit) {
            nodes.extend(self.list(&format!("labelSelector={CONTROL_PLANE}")).await?);
            let has_control_plane = nodes.values().any(|node| !node.is_excluded && !node.is_worker);
            if self.selector.use_workers || !has_control_plane || (may_move && members.len() <= 1) {
                nodes.extend(self.workers().await?);
            }
        } else if self.selector.only_node.is_none()
            && !self.selector.use_workers
            && nodes.values().any(|node| node.is_worker)
        {
            nodes.extend(self.list(&format!("labelSelector={CONTROL_PLANE}")).await?);
        }
        Ok(nodes)
    }

    /// Lists come by name, and clouds name nodes by zone. So each further list leaves out the zones that have been seen.
    async fn workers(&self) -> Result<Nodes> {
        let mut nodes = Nodes::new();
        for _ in 0..self.limit {
            let zones: BTreeSet<&str> = nodes.values().filter_map(|node| node.zone.as_deref()).collect();
            let mut terms: Vec<_> = self.selector.node_label.iter().map(|label| label.replace('=', "%3D")).collect();
            if !zones.is_empty() {
                terms.push(format!("{ZONE}%20notin%20({})", Vec::from_iter(zones).join(",")));
            }
            let list = self.list(&format!("limit={WORKERS}&labelSelector={}", terms.join(","))).await?;
            let may_have_more = list.len() == WORKERS && list.values().any(|node| node.zone.is_some());
            nodes.extend(list);
            if !may_have_more {
                break;
            }
        }
        Ok(nodes)
    }

    async fn list(&self, query: &str) -> Result<Nodes> {
        let mut nodes =
            node::list(self.connection, query, self.selector, |name| self.workload.has_pod_on(name)).await?;
        for (name, node) in &mut nodes {
            node.is_avoided = self.stalls.avoids(name);
        }
        Ok(nodes)
    }
}
