//! Two Kubernetes clusters with Causeway installed. They meet in the second proof.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};

use super::cluster::{Cluster, SETTLE};
use super::{Administrator, values};
use crate::{Ledger, Network, Plan, Pod, wait_until};

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Stage {
    pub(super) plan: Plan,
    pub(super) east: Cluster,
    pub(super) west: Cluster,
    /// What each node had before the installation.
    pub(super) inventories: BTreeMap<String, String>,
    pub(super) encrypts: bool,
    #[serde(skip)]
    pub(super) ledger: Ledger,
    /// Whether outages have their full length.
    #[serde(skip)]
    pub(super) is_long: bool,
}

impl Stage {
    pub(super) fn start(plan: Plan, mut ledger: Ledger, encrypts: bool, print: impl Fn(&str)) -> Result<Self> {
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
        east.install(&values::with_encryption(values::east(&east), encrypts))?;
        west.install(&values::with_encryption(values::west(&west, &mut ledger)?, encrypts))?;
        print("helm install: east with the chart's store, west with an etcd of its own");
        Ok(Self { plan, east, west, inventories, encrypts, ledger, is_long: false })
    }

    pub(super) fn clusters(&self) -> [&Cluster; 2] {
        [&self.east, &self.west]
    }

    pub(super) fn administrator(&self) -> Result<Administrator> {
        Administrator::new(self.clusters().map(|cluster| (cluster.plan.name.as_str(), &cluster.api)))
    }

    /// The pods of an application that has one on each node, in the order of the nodes.
    pub(super) fn pods(&self, app: &str) -> Result<Vec<Pod>> {
        Ok(self.east.pods(app, 2)?.into_iter().chain(self.west.pods(app, 2)?).collect())
    }
}
