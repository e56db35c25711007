//! `causeway install` and `upgrade`: Helm, with the chart of this program. The flags are those of Cilium's CLI.
//!
//! Only an install looks at the cluster for values. An upgrade keeps those of the release, so it changes nothing that
//! nobody asked for.

mod chart;
mod detect;
mod values;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use cli_support::kubernetes::{self, Cluster, Release, helm};
use cli_support::output::print;
use cli_support::timeout;
use diagnostics::cluster_status;
use serde_json::{Value, json};

use self::chart::Chart;

#[derive(clap::Args)]
pub(crate) struct Install {
    #[command(flatten)]
    kubernetes: kubernetes::Options,
    #[command(flatten)]
    values: values::Options,
    #[command(flatten)]
    chart: chart::Options,
    /// Name of the Helm release [default: the one that installed Causeway, else causeway]
    #[arg(long, value_name = "NAME", value_parser = kubernetes::name)]
    helm_release_name: Option<String>,
    /// Print the objects, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Print the Helm values, and change nothing
    #[arg(long, conflicts_with = "dry_run")]
    dry_run_helm_values: bool,
    /// Wait until `causeway status` finds nothing wrong
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = false, default_missing_value = "true")]
    #[arg(action = clap::ArgAction::Set, value_name = "BOOL")]
    wait: bool,
    /// Timeout for --wait
    #[arg(long, default_value = "5m", value_parser = timeout)]
    wait_duration: Duration,
}

#[derive(clap::Args)]
pub(crate) struct Upgrade {
    #[command(flatten)]
    install: Install,
    /// Forget the values of the release
    #[arg(long)]
    reset_values: bool,
    /// Keep the values that the release was given, over the defaults of the new chart. This is the default
    #[arg(long, visible_alias = "reuse-values", conflicts_with = "reset_values")]
    reset_then_reuse_values: bool,
    /// Replace the agents' pods, even if nothing of them changes
    #[arg(long, short)]
    restart: bool,
}

pub(crate) async fn install(args: Install) -> Result<ExitCode> {
    let hosts = "Causeway is installed on Kubernetes this way; on plain hosts, `causeway up` begins a cluster";
    let (cluster, chart) = (args.kubernetes.cluster().await.context(hosts)?, Chart::open(&args.chart)?);
    let (name, is_installed) = args.release_name(&cluster).await?;
    let is_dry = args.dry_run || args.dry_run_helm_values;
    ensure!(
        is_dry || !is_installed,
        "context {} has Causeway in namespace {} already: `causeway upgrade` changes it",
        cluster.context,
        cluster.namespace
    );
    let given = args.values.read().await?;
    let mut values = chart.newest_defaults().map_or(json!({}), |newest| json!({"defaultsOf": newest.to_string()}));
    for (found, why) in detect::values(&detect::Facts::read(&cluster).await?, &given) {
        eprintln!("🔮 {why}");
        helm::merge(&mut values, found);
    }
    helm::merge(&mut values, given);
    args.apply(&cluster, &chart, &["install", "--create-namespace", &name], &values).await?;
    args.finish(&cluster).await
}

pub(crate) async fn upgrade(Upgrade { install: args, reset_values, restart, .. }: Upgrade) -> Result<ExitCode> {
    let hosts = "Causeway is upgraded on Kubernetes this way; on plain hosts, install the new package";
    let (cluster, chart) = (args.kubernetes.cluster().await.context(hosts)?, Chart::open(&args.chart)?);
    let (name, is_installed) = args.release_name(&cluster).await?;
    let Some(release) = Release::read(&cluster, &name).await? else {
        let Cluster { context, namespace, .. } = &cluster;
        let advice = match is_installed {
            true => " that has made the objects there. If Argo CD or kubectl has applied them, upgrade them that way",
            false => ": `causeway install` makes one",
        };
        bail!("context {context} has no Helm release {name} in namespace {namespace}{advice}");
    };
    release.check().await?;
    chart.check_step_from(release.version(), &args.chart)?;
    let mut values = if reset_values { json!({}) } else { release.values.clone() };
    helm::merge(&mut values, args.values.read().await?);
    if !args.apply(&cluster, &chart, &["upgrade", "--reset-values", &name], &values).await? {
        return Ok(ExitCode::SUCCESS);
    }
    chart.renew_definitions(&cluster).await?;
    if restart {
        let annotations = json!({"kubectl.kubernetes.io/restartedAt": jiff::Timestamp::now().to_string()});
        let patch = json!({"spec": {"template": {"metadata": {"annotations": annotations}}}});
        let path = format!("/apis/apps/v1/namespaces/{}/daemonsets/causeway", cluster.namespace);
        cluster.request("PATCH", &path, Some(("application/merge-patch+json", &patch))).await?;
    }
    args.finish(&cluster).await
}

// === impl Install ===

impl Install {
    /// The name, and whether the cluster has Causeway.
    async fn release_name(&self, cluster: &Cluster) -> Result<(String, bool)> {
        let config = cluster.get(&format!("{}/causeway-config", cluster.path("configmaps"))).await?;
        let installed = kubernetes::release_name(config.as_ref().unwrap_or(&Value::Null));
        Ok((self.helm_release_name.clone().unwrap_or(installed), config.is_some()))
    }

    /// Runs Helm with a verb, a flag and the release. Returns whether the cluster was changed.
    async fn apply(&self, cluster: &Cluster, chart: &Chart, words: &[&str; 3], values: &Value) -> Result<bool> {
        if self.dry_run_helm_values {
            return print(&runtime::yaml::to_string(values)?).map(|()| false);
        }
        let folder = helm::folder()?;
        helm::write(folder.path(), "values.json", values.to_string().as_bytes())?;
        let mut helm = helm::command_for(cluster);
        match (self.dry_run, words) {
            (false, _) => helm.args(words),
            (true, [verb, _, name]) => {
                let upgrade = format!("--is-upgrade={}", *verb == "upgrade");
                // With `--include-crds`, Helm refuses a cluster that has them.
                chart.definitions()?.iter().try_for_each(|definition| print(&format!("---\n{definition}\n")))?;
                helm.args(["template", "--dry-run=server", &upgrade, name])
            }
        };
        helm.arg(chart.path()).arg("--values").arg(folder.path().join("values.json"));
        let printed = helm::run(&mut helm).await;
        print(&printed.with_context(|| format!("context {}: helm {}", cluster.context, words[0]))?)?;
        Ok(!self.dry_run)
    }

    async fn finish(&self, cluster: &Cluster) -> Result<ExitCode> {
        match (self.dry_run || self.dry_run_helm_values, self.wait) {
            (true, _) => Ok(ExitCode::SUCCESS),
            (false, true) => cluster_status::wait_and_print(cluster, self.wait_duration).await,
            (false, false) => {
                eprintln!("`causeway status {} --wait` tells when it is ready", cluster.flags());
                Ok(ExitCode::SUCCESS)
            }
        }
    }
}
