//! `testbed gateway`, which `cargo xtask test --gateway` runs: the conformance suite of Gateway API, on a cluster with two real nodes.
//!
//! The suite runs beside the control plane. Gateways get their addresses from a pool, and the nodes announce them by ARP.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::cluster::Cluster;
use super::command::{begin, finish};
use super::tools::{program, target};
use super::values::ENVOY_IMAGE;
use crate::command::print::print_line;
use crate::command::{folder, machine};
use crate::{Ledger, Network, Plan, StoreKind, process};

/// The first three parts of the addresses of Gateways.
const RANGE: &str = "198.51.100";
/// Each profile, with the extended tests that Cilium 1.20 passes.
const PROFILES: [(&str, u64); 5] =
    [("GATEWAY-HTTP", 47), ("GATEWAY-GRPC", 10), ("GATEWAY-TLS", 11), ("GATEWAY-TCP", 10), ("GATEWAY-UDP", 10)];

/// What the user chooses.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// Only the test of this name, such as HTTPRouteWeight
    #[arg(long)]
    filter: Option<String>,
    /// Leave the cluster running
    #[arg(long)]
    keep: bool,
    /// Remove what an earlier run left
    #[arg(long, conflicts_with = "keep")]
    down: bool,
    /// Directory for its files, and for the report
    #[arg(long)]
    dir: PathBuf,
}

/// Runs the suite. To be called before any other thread is started: it blocks signals.
pub fn run(options: &Options) -> Result<()> {
    machine::check(StoreKind::Etcd)?;
    let dir = folder::open(Some(&options.dir))?;
    let (ledger, started) = (dir.join("ledger.json"), Instant::now());
    let print = |line: &str| print_line(&format!("[{:4} s] {line}", started.elapsed().as_secs()));
    let Some(run_id) = begin(&dir, options.down)? else { return Ok(()) };
    let result = start(&Plan::new(&run_id, &dir, 1), &mut Ledger::create(&run_id, &ledger)?).and_then(|cluster| {
        let (netns, kubeconfig) = (&cluster.plan.store_netns, cluster.api.kubeconfig("admin"));
        print(&format!(
            "the cluster runs: sudo nsenter --net=/run/netns/{netns} {} --kubeconfig={kubeconfig}",
            program("kubectl")?
        ));
        print(&format!("the suite runs, and writes to {}", dir.join("suite.log").display()));
        conformance(&cluster, &dir, options.filter.as_deref(), print)
    });
    finish(&dir, &run_id, options.keep, result)
}

fn start(plan: &Plan, ledger: &mut Ledger) -> Result<Cluster> {
    Network::create(plan, ledger)?;
    let cluster = Cluster::start(plan, &plan.clusters[0], ledger)?;
    cluster.api.install_gateway_api()?;
    cluster.install(&json!({
        "kubeProxyReplacement": true, "k8sServiceHost": cluster.plan.store_ip, "envoy": {"image": {"override": ENVOY_IMAGE}},
        "gatewayAPI": {"enabled": true, "enableAlpn": true}, "l2announcements": {"enabled": true},
    }))?;
    let import = format!(
        "for image in '{}'/kubernetes/images/gateway/*.tar; do '{}' --namespace k8s.io images import \"$image\"; done",
        target()?.display(),
        program("ctr")?
    );
    for node in &cluster.nodes {
        cluster.shows("get nodes", &node.plan.name)?;
        node.shell(&import)?;
    }
    let object = |version: &str, kind: &str, spec| json!({"apiVersion": version, "kind": kind, "metadata": {"name": "gateways"}, "spec": spec});
    let blocks = json!({"blocks": [{"start": format!("{RANGE}.1"), "stop": format!("{RANGE}.250")}]});
    cluster.apply(object("cilium.io/v2", "CiliumLoadBalancerIPPool", blocks))?;
    cluster.apply(object("cilium.io/v2alpha1", "CiliumL2AnnouncementPolicy", json!({"loadBalancerIPs": true})))?;
    process::run(&cluster.plan.store_netns, &["ip", "route", "add", &format!("{RANGE}.0/24"), "dev", "eth0"])?;
    cluster.wait_for_rollout("kube-system")?;
    cluster.shows("get gatewayclass cilium -o jsonpath={.status.supportedFeatures}", "HTTPRoute")?;
    Ok(cluster)
}

/// The suite is told no features: it tests those that the GatewayClass lists.
fn conformance(cluster: &Cluster, dir: &Path, only: Option<&str>, print: impl Fn(&str)) -> Result<()> {
    let (report, log) = (dir.join("report.yaml"), dir.join("suite.log"));
    fs::write(&report, "")?;
    let mut words = vec!["env".to_owned(), "-i".to_owned(), format!("KUBECONFIG={}", cluster.api.kubeconfig("admin"))];
    words.extend(["/bin/sh", "-c", "exec \"$@\" >\"$0\" 2>&1"].map(str::to_owned));
    words.extend([log.display().to_string(), program("gateway-conformance.test")?]);
    let fixed = "-test.v -test.timeout=2h -test.parallel=8 -gateway-class=cilium -cleanup-base-resources=false -unusable-address=192.0.2.1 \
                 -organization=causeway -project=causeway -url=http://localhost -contact=none";
    words.extend(fixed.split_whitespace().map(str::to_owned).chain(only.map(|name| format!("-run-test={name}"))));
    words.extend([
        format!("-version={}", env!("CARGO_PKG_VERSION")),
        format!("-usable-address={RANGE}.250"),
        format!("-conformance-profiles={}", PROFILES.map(|(name, _)| name).join(",")),
        format!("-report-output={}", report.display()),
    ]);
    let ended = process::run(&cluster.plan.store_netns, &words.iter().map(String::as_str).collect::<Vec<_>>());
    let printed = fs::read_to_string(&log)?;
    let failed: Vec<_> =
        printed.lines().filter_map(|line| line.strip_prefix("    --- FAIL: TestConformance/")).collect();
    ended.ok().with_context(|| format!("the suite FAILED: {}; see {}", failed.join(", "), log.display()))?;
    match only {
        Some(name) => {
            ensure!(printed.contains(&format!("--- PASS: TestConformance/{name} ")), "no test named {name} has run")
        }
        None => judge(&serde_saphyr::from_str(&fs::read_to_string(&report)?)?, &print)?,
    }
    print(&format!("passed; the report is {}", report.display()));
    Ok(())
}

fn judge(report: &Value, print: impl Fn(&str)) -> Result<()> {
    for (name, of_cilium) in PROFILES {
        let profile = report["profiles"].as_array().into_iter().flatten().find(|it| it["name"] == name);
        let profile = profile.with_context(|| format!("the report lacks {name}"))?;
        let [core, extended] =
            ["core", "extended"].map(|part| profile[part]["statistics"]["Passed"].as_u64().unwrap_or(0));
        print(&format!("{name}: {core} core and {extended} extended tests pass; of Cilium {of_cilium} extended ones"));
        let is_whole = profile["core"]["result"] == "success" && profile["extended"]["result"] == "success";
        ensure!(is_whole && extended >= of_cilium, "{name} FAILED: {profile}");
    }
    Ok(())
}
