//! A Kubernetes cluster, and what its administrator does with kubectl and Helm.

use std::fs;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::api_server::{KubeApiServer, SERVICE_RANGES};
use super::node::Node;
use super::tools::{CHART, program};
use crate::{Binaries, ClusterPlan, Ledger, Plan, Pod, PodSpec, Process, Store, wait_until};

/// Time limit for whatever Kubernetes has a part in. The kubelet waits for tens of seconds before it tries something again.
pub const SETTLE: Duration = Duration::from_secs(120);

#[derive(Debug, Serialize, Deserialize)]
pub struct Cluster {
    pub plan: ClusterPlan,
    pub api: KubeApiServer,
    pub(super) controller_manager: Process,
    pub nodes: Vec<Node>,
}

impl Cluster {
    /// Starts the control plane and the nodes. They have no pod network yet.
    pub(super) fn start(run: &Plan, plan: &ClusterPlan, ledger: &mut Ledger) -> Result<Self> {
        let store = Store::start(run, &Binaries::beside_us()?, plan, ledger)?;
        let api = KubeApiServer::start(plan, &store, ledger)?;
        let manager = [
            "--allocate-node-cidrs".to_owned(),
            format!("--cluster-cidr=10.10{0}.0.0/16,fd10:{0}::/56", plan.id),
            "--node-cidr-mask-size-ipv4=22".to_owned(),
            "--kube-api-qps=200".to_owned(),
            SERVICE_RANGES.to_owned(),
            format!("--root-ca-file={}", crate::authority_file(&api.home).display()),
            format!("--flex-volume-plugin-dir={}", api.home.join("volume-plugins").display()),
        ];
        let mut start = |name: &str, flags: &[String]| {
            let mut words = vec!["env".to_owned(), "-i".to_owned(), program(name)?];
            words.extend([format!("--kubeconfig={}", api.kubeconfig("admin")), "--leader-elect=false".to_owned()]);
            words.extend(flags.iter().cloned().chain(["--secure-port=0".to_owned()]));
            Process::start(ledger, name, &plan.store_netns, &api.home.join(format!("{name}.log")), &words)
        };
        let controller_manager = start("kube-controller-manager", &manager)?;
        start("kube-scheduler", &[])?;
        let nodes =
            plan.nodes.iter().map(|node| Node::start(node.clone(), &run.dir, &api, ledger)).collect::<Result<_>>()?;
        Ok(Self { plan: plan.clone(), api, controller_manager, nodes })
    }

    /// Runs kubectl. Arguments are separated by blanks.
    pub fn kubectl(&self, arguments: &str) -> Result<String> {
        self.api.client("kubectl", &arguments.split_whitespace().collect::<Vec<_>>())
    }

    /// Waits until kubectl prints a text.
    pub fn shows(&self, arguments: &str, text: &str) -> Result<()> {
        wait_for_text(text, || self.kubectl(arguments)).with_context(|| format!("kubectl {arguments}"))
    }

    pub fn apply(&self, manifest: impl ToString) -> Result<()> {
        let file = self.api.home.join("manifest.yaml");
        fs::write(&file, manifest.to_string())?;
        self.api
            .client("kubectl", &["apply", "--server-side", "--force-conflicts", "-f", &file.to_string_lossy()])
            .map(drop)
    }

    /// Installs the chart, or changes some of its values.
    pub(super) fn install(&self, values: &Value) -> Result<()> {
        let file = self.api.home.join("values.json");
        fs::write(&file, values.to_string())?;
        self.api
            .helm(&["upgrade", "--install", "causeway", CHART, "--reuse-values", "-f", &file.to_string_lossy()])
            .map(drop)
    }

    /// Waits until all Deployments and DaemonSets of a namespace are rolled out.
    pub(super) fn wait_for_rollout(&self, namespace: &str) -> Result<()> {
        let pods = || self.kubectl("get pods -A -o wide").unwrap_or_default();
        // kubectl refuses to wait for pods that are replaced only by hand.
        self.kubectl(&format!(
            "-n {namespace} rollout status deployments,daemonsets -l k8s-app!=causeway-wireguard --timeout=5m"
        ))
        .with_context(pods)
        .map(drop)
    }

    /// Waits until the pods with a label `app` in the namespace default are so many, and returns them by node.
    pub fn pods(&self, app: &str, count: usize) -> Result<Vec<Pod>> {
        wait_until(&format!("{count} pods of {app} run in {}", self.plan.name), SETTLE, || {
            let list = self.api.get(&format!("/api/v1/namespaces/default/pods?labelSelector=app={app}"))?;
            let items = list["items"].as_array().into_iter().flatten();
            let mut pods = items.map(|object| self.pod(object, app)).collect::<Result<Vec<_>>>()?;
            ensure!(pods.len() == count, "there are {}", pods.len());
            pods.sort_by(|a, b| a.node.cmp(&b.node));
            Ok(pods)
        })
    }

    fn pod(&self, object: &Value, app: &str) -> Result<Pod> {
        let (name, status) = (object["metadata"]["name"].as_str().unwrap_or_default(), &object["status"]);
        let ip = |index: usize| status["podIPs"][index]["ip"].as_str()?.parse().ok();
        let (true, Some(IpAddr::V4(ipv4)), Some(IpAddr::V6(ipv6))) =
            (status["containerStatuses"][0]["ready"] == true, ip(0), ip(1))
        else {
            bail!("{name} is not ready with both address families: {status}");
        };
        let node =
            self.nodes.iter().find(|node| object["spec"]["nodeName"] == node.plan.name).context("an unknown node")?;
        Ok(Pod::of_runtime(PodSpec::new("default", name, app), &node.plan.name, &node.sandbox(ipv4)?, ipv4, ipv6))
    }

    /// The address of a Service in the namespace default.
    pub fn service(&self, name: &str) -> Result<IpAddr> {
        Ok(self.kubectl(&format!("get service {name} -o jsonpath={{.spec.clusterIP}}"))?.parse()?)
    }
}

/// Waits until a command prints a text.
pub(super) fn wait_for_text(text: &str, command: impl Fn() -> Result<String>) -> Result<()> {
    wait_for_output(&format!("{text:?} appears"), command, |output| output.contains(text))
}

/// Waits until the output of a command meets a condition.
pub(super) fn wait_for_output(
    what: &str,
    command: impl Fn() -> Result<String>,
    is_met: impl Fn(&str) -> bool,
) -> Result<()> {
    wait_until(what, SETTLE, || {
        let output = command()?;
        ensure!(is_met(&output), "{output}");
        Ok(())
    })
}
