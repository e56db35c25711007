//! Two Kubernetes clusters for Causeway, which have not met yet.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::cluster::{Cluster, SETTLE};
use super::{Administrator, node, values};
use crate::{Ledger, Network, Plan, Pod, take_down, wait_until};

#[derive(Debug, Serialize, Deserialize)]
pub struct Stage {
    pub plan: Plan,
    pub east: Cluster,
    pub west: Cluster,
    /// What each node had before the installation.
    pub(super) inventories: BTreeMap<String, String>,
    pub(super) encrypts: bool,
    #[serde(skip)]
    pub ledger: Ledger,
    /// Whether outages have their full length.
    #[serde(skip)]
    pub(super) is_long: bool,
}

impl Stage {
    /// Starts control planes and nodes, and installs nothing.
    pub fn start(plan: Plan, mut ledger: Ledger, encrypts: bool, print: impl Fn(&str)) -> Result<Self> {
        Network::create(&plan, &mut ledger)?;
        let mut east = Cluster::start(&plan, &plan.clusters[0], &mut ledger)?;
        let mut west = Cluster::start(&plan, &plan.clusters[1], &mut ledger)?;
        print("two control planes: kube-apiserver on Causeway's store, controller manager, scheduler");
        let mut inventories = BTreeMap::new();
        for Cluster { api, nodes, .. } in [&mut east, &mut west] {
            for node in nodes {
                let object = wait_until("the kubelet registers", SETTLE, || match node.process.check() {
                    Ok(()) => api.get(&format!("/api/v1/nodes/{}", node.plan.name)).map(Ok),
                    Err(ended) => Ok(Err(ended)),
                })??;
                ensure!(
                    object.to_string().contains("KubeletNotReady"),
                    "{} is ready without a pod network",
                    node.plan.name
                );
                inventories.insert(node.plan.name.clone(), node.inventory()?);
            }
        }
        print("four nodes with containerd and a kubelet: not ready, for they have no pod network");
        Ok(Self { plan, east, west, inventories, encrypts, ledger, is_long: false })
    }

    /// The Helm values of east and west. It starts the etcd of west, so call it once.
    pub fn values(&mut self) -> Result<[Value; 2]> {
        let both = [values::east(&self.east), values::west(&self.west, &mut self.ledger)?];
        Ok(both.map(|values| values::with_encryption(values, self.encrypts)))
    }

    /// Installs today's chart in both clusters, with today's defaults.
    pub(super) fn install(&mut self) -> Result<()> {
        let both = self.values()?;
        for (cluster, mut values) in self.clusters().into_iter().zip(both) {
            values["defaultsOf"] = env!("CARGO_PKG_VERSION").into();
            cluster.install(&values)?;
        }
        Ok(())
    }

    /// Ends all processes, and removes namespaces and cgroups.
    pub fn take_down(&self) -> Result<()> {
        take_down(&self.ledger)?;
        node::remove_cgroups(&self.plan.dir);
        Ok(())
    }

    pub fn clusters(&self) -> [&Cluster; 2] {
        [&self.east, &self.west]
    }

    pub fn administrator(&self) -> Result<Administrator> {
        Administrator::new(self.clusters().map(|cluster| (cluster.plan.name.as_str(), &cluster.api)))
    }

    /// The pods of an application that has one on each node, in the order of the nodes.
    pub(super) fn pods(&self, app: &str) -> Result<Vec<Pod>> {
        Ok(self.east.pods(app, 2)?.into_iter().chain(self.west.pods(app, 2)?).collect())
    }
}
