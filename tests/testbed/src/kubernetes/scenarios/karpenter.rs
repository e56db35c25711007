//! Karpenter replaces the nodes of east's store.
//!
//! Its provider for tests only makes and deletes Node objects. [`Cloud`] gives each a real machine, and ends that with its Node.

use std::collections::{BTreeSet, VecDeque};
use std::ops::RangeFrom;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::store_data::{moves_back, remove};
use super::store_members::{CHOSEN, check_voters, kvstore, lose, start_machine};
use crate::kubernetes::cluster::{Cluster, SETTLE};
use crate::kubernetes::node::Node;
use crate::kubernetes::stage::Stage;
use crate::kubernetes::{tools, traffic};
use crate::{Process, wait_until};

const POOL: &str = "store";
const ZONE: &str = "topology.kubernetes.io/zone";

struct Cloud {
    machines: VecDeque<Node>,
    /// For the addresses of further machines. Lower ones belong to other scenarios and clusters.
    numbers: RangeFrom<u8>,
}

pub(super) fn replaces_the_nodes_of_the_store(stage: &mut Stage) -> Result<String> {
    traffic::during(stage, None, |stage| {
        kvstore(&stage.east, None, "set --key before --value kept")?;
        let mut karpenter = start(stage)?;
        let mut cloud = Cloud { machines: VecDeque::new(), numbers: 70.. };
        order_machine(&stage.east, "a")?;
        // The nodes that were there before are no place for the store, whatever earlier scenarios have left.
        stage.east.kubectl(&format!("label nodes east-1 east-2 {CHOSEN}-"))?;
        stage.east.install(&json!({"store": {"nodeSelector": {CHOSEN: "pool"}, "evictable": true}}))?;
        cloud.serve_until_voters(stage, 1, &[]).context("the first machine")?;

        // As when it expires: the drain begins before there is a replacement.
        let old = cloud.names();
        stage.east.kubectl("delete nodeclaims --all --wait=false")?;
        cloud.serve_until_voters(stage, 1, &old).context("the only member's machine is deleted")?;

        let first = zones(&stage.east)?;
        let free = ["a", "b", "c"].into_iter().filter(|zone| !first.contains(&format!("test-zone-{zone}")));
        free.take(2).try_for_each(|zone| order_machine(&stage.east, zone))?;
        cloud.serve_until_voters(stage, 3, &[]).context("two more machines")?;

        let old = cloud.names();
        stage.east.apply(pool("second"))?;
        cloud.serve_until_voters(stage, 3, &old).context("the pool has another template")?;
        let zones = zones(&stage.east)?;
        ensure!(zones.len() == 3, "the members are in {zones:?}");

        let lost = cloud.machines.front_mut().context("there are three")?;
        let name = lost.plan.name.clone();
        lose(stage, lost)?;
        // Without its finalizer the Node ends at once, so that Karpenter finds no pod on it to make room for.
        stage.east.kubectl(&format!(r#"patch node {name} --type=merge -p {{"metadata":{{"finalizers":null}}}}"#))?;
        stage.east.kubectl(&format!("delete node {name} --wait=false"))?;
        cloud.serve_until_voters(stage, 3, &[name]).context("a machine is lost")?;

        karpenter.kill()?;
        for name in cloud.names() {
            stage
                .east
                .kubectl(&format!(r#"patch node {name} --type=merge -p {{"metadata":{{"finalizers":null}}}}"#))?;
        }
        moves_back(stage, &mut cloud.machines)
    })
}

fn start(stage: &mut Stage) -> Result<Process> {
    let east = &stage.east;
    east.kubectl(&format!("apply --server-side -f {}", tools::karpenter_definitions()?.display()))?;
    let class =
        json!({"apiVersion": "karpenter.kwok.sh/v1alpha1", "kind": "KWOKNodeClass", "metadata": {"name": POOL}});
    wait_until("its kinds are served", SETTLE, || east.apply(&class).and_then(|()| east.apply(pool("first"))))?;
    let environment = ["env", "-i", "SYSTEM_NAMESPACE=kube-system", "DISABLE_LEADER_ELECTION=true"].map(str::to_owned);
    let program = [format!("KUBECONFIG={}", east.api.kubeconfig("admin")), tools::program("karpenter")?];
    let words = [&environment[..], &program].concat();
    let log = east.api.home.join("karpenter.log");
    Process::start(&mut stage.ledger, "karpenter", &east.plan.store_netns, &log, &words)
}

/// Machines of another `template` have drifted. The budget lets Karpenter take all at once, so only ours holds it up.
fn pool(template: &str) -> Value {
    let metadata = json!({"labels": {CHOSEN: "pool", "template": template}});
    json!({"apiVersion": "karpenter.sh/v1", "kind": "NodePool", "metadata": {"name": POOL}, "spec": {
        "template": {"metadata": metadata, "spec": machine(&["a", "b", "c"])},
        "disruption": {"consolidateAfter": "Never", "budgets": [{"nodes": "100%"}]},
    }})
}

fn machine(zones: &[&str]) -> Value {
    let zones: Vec<_> = zones.iter().map(|zone| format!("test-zone-{zone}")).collect();
    json!({
        "nodeClassRef": {"group": "karpenter.kwok.sh", "kind": "KWOKNodeClass", "name": POOL},
        "requirements": [
            {"key": "node.kubernetes.io/instance-type", "operator": "In", "values": ["m-2x-amd64-linux"]},
            {"key": "karpenter.sh/capacity-type", "operator": "In", "values": ["on-demand"]},
            {"key": ZONE, "operator": "In", "values": zones},
        ],
    })
}

/// Adds a machine to the pool, as the pods of other programs would.
fn order_machine(east: &Cluster, zone: &str) -> Result<()> {
    let annotations = wait_until("Karpenter has seen the pool", SETTLE, || {
        let annotations =
            east.api.get(&format!("/apis/karpenter.sh/v1/nodepools/{POOL}"))?["metadata"]["annotations"].take();
        ensure!(annotations["karpenter.sh/nodepool-hash"].is_string(), "{annotations}");
        Ok(annotations)
    })?;
    let labels = json!({
        "karpenter.sh/nodepool": POOL, "karpenter.kwok.sh/kwoknodeclass": POOL, CHOSEN: "pool", "template": "first",
    });
    let count = east.kubectl("get nodeclaims -o name")?.lines().count();
    let metadata = json!({"name": format!("ordered-{count}"), "labels": labels, "annotations": annotations});
    east.apply(
        json!({"apiVersion": "karpenter.sh/v1", "kind": "NodeClaim", "metadata": metadata, "spec": machine(&[zone])}),
    )
}

fn nodes(east: &Cluster) -> Result<Vec<Value>> {
    let list = east.api.get(&format!("/api/v1/nodes?labelSelector=karpenter.sh/nodepool={POOL}"))?;
    Ok(list["items"].as_array().cloned().unwrap_or_default())
}

fn zones(east: &Cluster) -> Result<BTreeSet<String>> {
    Ok(nodes(east)?.iter().filter_map(|node| node["metadata"]["labels"][ZONE].as_str()).map(str::to_owned).collect())
}

impl Cloud {
    fn names(&self) -> Vec<String> {
        self.machines.iter().map(|machine| machine.plan.name.clone()).collect()
    }

    /// Goes on until there are so many machines, none of them `old`, and each has a voter with the first data.
    fn serve_until_voters(&mut self, stage: &mut Stage, count: usize, old: &[String]) -> Result<()> {
        wait_until("each of Karpenter's machines has a voter", 5 * SETTLE, || {
            self.follow_nodes(stage)?;
            let names = self.names();
            ensure!(names.len() == count && !names.iter().any(|name| old.contains(name)), "the machines are {names:?}");
            check_voters(&stage.east, &self.machines)
        })?;
        let record = stage.east.kubectl("-n kube-system get configmap causeway-store-address -o yaml")?;
        ensure!(!record.contains("causeway/loss"), "the store has gone on from one disk: {record}");
        Ok(())
    }

    fn follow_nodes(&mut self, stage: &mut Stage) -> Result<()> {
        let nodes = nodes(&stage.east)?;
        let wanted: Vec<&str> = nodes.iter().filter_map(|node| node["metadata"]["name"].as_str()).collect();
        while let Some(gone) = self.machines.iter().position(|it| !wanted.contains(&&*it.plan.name)) {
            remove(stage, &mut self.machines.remove(gone).context("it was just found")?)?;
        }
        let running = self.names();
        for name in wanted.into_iter().filter(|name| !running.iter().any(|it| it == name)) {
            let number = self.numbers.next().context("no address is left")?;
            self.machines.push_back(start_machine(stage, name.to_owned(), number)?);
        }
        Ok(())
    }
}
