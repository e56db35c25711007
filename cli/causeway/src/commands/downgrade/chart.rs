//! The way back for an installation by the chart: one more upgrade, with values that the older release can follow.

mod extra_options;
mod last_step;
mod unread;
mod values;

use anyhow::{Result, ensure};
use cli_support::kubernetes::{Cluster, Release};
use cli_support::output::{print, visible};
use model::Defaults;
use serde_json::{Value, json};

use super::losses::Loss;
use super::{agents, policies};
use crate::commands::defaults::Installed;
use crate::commands::defaults::changes::{self, Options};

const NEWER_STORE: &str = "0.2.0 cannot read the data of a store that has moved to another node or has had several members. Its pod \
    then fails until you remove /var/lib/causeway-store/data on its node. The agents write their state again; pods with new labels \
    wait until then";

const ENVOYS_USUAL_PORT: &str = "9964";

/// A Secret of each group of certificates, and the value with its method.
const METHODS: [(&str, &str); 3] = [
    ("causeway-store-client-cert", "store.tls.method"),
    ("clustermesh-apiserver-server-cert", "clustermesh.apiserver.tls.auto.method"),
    ("hubble-server-certs", "hubble.tls.auto.method"),
];

pub(super) struct Plan {
    target: Defaults,
    /// `None` if the objects were not applied by Helm.
    release: Option<Release>,
    /// With Helm all values; otherwise those that the user must add.
    values: Value,
    /// Whether the method cronJob has issued certificates, which Helm may be going to issue.
    had_job: bool,
    pub(super) losses: Vec<Loss>,
}

impl Plan {
    pub(super) async fn read(cluster: &Cluster, target: Defaults) -> Result<Self> {
        let installed = Installed::read(cluster).await?;
        // It stays as long as a Secret belongs to it, whatever the method is now.
        let requests = cluster.get(&format!("{}/causeway-certificates", cluster.path("configmaps"))).await?;
        let mut losses = agents::losses(&installed.options, installed.defaults, target);
        let mut values = match &installed.release {
            Some(release) => {
                release.check().await?;
                check_edits(cluster, release).await?;
                losses.extend(last_step::warning(cluster, release, target).await?);
                all_values(&release.values, target, &mut losses)?
            }
            None => values_to_add(requests.as_ref(), target, &mut losses),
        };
        if target == Defaults::V0_2 {
            losses.extend(policies::loss(&policies::of_cluster(cluster).await?));
            keep_pod_ranges(&installed.options, &mut values);
        } else {
            keep_envoys_port(&installed.options, &mut values);
        }
        losses.extend(other_defaults(installed.defaults, target, &values)?);
        values["defaultsOf"] = json!(target.to_string());
        Ok(Self { target, release: installed.release, values, had_job: requests.is_some(), losses })
    }

    pub(super) async fn carry_out(self, cluster: &Cluster) -> Result<()> {
        let Some(release) = &self.release else { return print(&self.steps_without_helm(cluster)) };
        release.upgrade(cluster, &self.values).await?;
        if self.had_job {
            // The first has taken over the certificates of an earlier release's Job by hooks, and only the second makes them the release's.
            release.upgrade(cluster, &self.values).await?;
            keep_authorities(cluster).await?;
        }
        let lines = last_step::lines(cluster, release, self.target).await?;
        print(&lines.iter().map(|line| visible(line) + "\n").collect::<String>())
    }

    fn steps_without_helm(&self, cluster: &Cluster) -> String {
        let flags = cluster.flags();
        let mut text = "Helm has no release of what runs here, so nothing is changed. Apply this chart with ALL of these values:\n"
            .to_owned();
        for (path, value) in values::by_path(&self.values) {
            text += &format!("  --set {path}={}\n", visible(&as_argument(value)));
        }
        let target = self.target;
        text +=
            &format!("When `causeway status {flags} --wait` has ended, apply the chart of {target} with the same.\n");
        if target == Defaults::V0_2 {
            text += &format!(
                "Unless you have an etcd, that one also needs store.nodeName and store.address: the NODE and the IP that\n\
                 `kubectl {flags} get pods -l k8s-app=causeway-store -o wide` shows then.\n"
            );
        }
        text
    }
}

/// Helm 3 would take a changed option back without a word, and leave an added one for agents that may refuse it.
async fn check_edits(cluster: &Cluster, release: &Release) -> Result<()> {
    let edited = release.edited_options(&cluster.config().await?);
    let advice = match release.has_failed() {
        true => "That revision has failed: finish its upgrade, or roll it back",
        false => "Set them by values, such as `extraConfig`, or take the edits back",
    };
    ensure!(
        edited.is_empty(),
        "nothing is changed: these options of the ConfigMap causeway-config are not as in revision {} of Helm's release: {}. {advice}",
        release.revision,
        visible(&edited.join(", "))
    );
    Ok(())
}

/// As Helm's `--set` takes it in a shell.
fn as_argument(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => format!("'{{{}}}'", items.iter().map(as_argument).collect::<Vec<_>>().join(",")),
        _ => value.to_string(),
    }
}

/// Older defaults have the method `helm`, and a rendering that cannot look into the cluster would replace every authority.
fn present_methods(requests: Option<&Value>) -> Value {
    let requests = requests.and_then(|map| map["data"]["requests.json"].as_str()).unwrap_or_default();
    let mut values = json!({});
    for (secret, path) in METHODS {
        if requests.contains(secret) {
            values::set(&mut values, path, json!("cronJob"));
        }
    }
    values
}

/// Those of the release, without what `target` cannot follow.
fn all_values(given: &Value, target: Defaults, losses: &mut Vec<Loss>) -> Result<Value> {
    let mut values = given.clone();
    losses.extend(unread::losses(&values, target)?);
    losses.extend(extra_options::remove_refused(&mut values, target));
    if target != Defaults::V0_2 {
        return Ok(values);
    }
    let turned_off = values::turn_off(&mut values).join(", ");
    if !turned_off.is_empty() {
        losses.push(Loss::other(format!(
            "These values are turned off, and no upgrade turns them on again: {turned_off}"
        )));
    }
    if let Some(members) = values.pointer_mut("/store/members") {
        *members = json!(1);
    }
    // No value shows that a store has moved, or has shrunk again.
    if values["etcd"]["enabled"] != true {
        losses.push(Loss::other(NEWER_STORE));
    }
    Ok(values)
}

/// Without a release of Helm the user's values are not known, so these override whatever they may be.
fn values_to_add(requests: Option<&Value>, target: Defaults, losses: &mut Vec<Loss>) -> Value {
    let mut values = present_methods(requests);
    losses.extend(unread::possible_losses(target));
    if target == Defaults::V0_2 {
        values::turn_all_off(&mut values);
        values::set(&mut values, "store.members", json!(1));
        losses.push(Loss::other(NEWER_STORE));
        // `kubectl apply` creates hooks at once, and that of 0.2.0 cleans a node as soon as its agent restarts.
        values::set(&mut values, "cni.uninstall", json!(false));
        values::set(&mut values, "store.uninstall", json!(false));
    }
    values
}

/// The chart of 0.3.0 has its own defaults, also for an installation that has kept those of 0.2.0.
fn other_defaults(present: Defaults, target: Defaults, values: &Value) -> Result<Vec<Loss>> {
    let newer = changes::of_chart(present, target, values)?.into_iter().map(|change| change.text);
    let older = changes::undone_in_chart(target, present, values)?;
    Ok(newer.chain(older).map(Loss::other).collect())
}

/// Today's chart keeps those that a cluster has. That of 0.2.0 derives them from the cluster's id.
fn keep_pod_ranges(options: &Options, values: &mut Value) {
    let id = options.get("cluster-id");
    for (option, path, derived) in [
        ("cluster-pool-ipv4-cidr", "ipam.operator.clusterPoolIPv4PodCIDRList", format!("10.{id}.0.0/16")),
        ("cluster-pool-ipv6-cidr", "ipam.operator.clusterPoolIPv6PodCIDRList", format!("fd00:{id}::/104")),
    ] {
        let ranges = options.get(option);
        if !ranges.is_empty() && ranges != derived {
            values::set(values, path, ranges.split(',').collect());
        }
    }
}

/// Today's chart moves Envoy's metrics away from a port of the clustermesh API server. With that of 0.3.0, that pod would find no node.
fn keep_envoys_port(options: &Options, values: &mut Value) {
    let port = options.get("proxy-prometheus-port");
    if !["", "0", ENVOYS_USUAL_PORT].contains(&port) {
        values::set(values, "envoy.prometheus.port", json!(port));
    }
}

/// The older chart removes the ConfigMap of an earlier release's Job, and Kubernetes would delete the authorities that belong to it.
async fn keep_authorities(cluster: &Cluster) -> Result<()> {
    let patch = json!({"metadata": {"ownerReferences": null}});
    for name in ["causeway-store-ca", "causeway-store-peer-ca", "causeway-hubble-ca"] {
        let path = format!("{}/{name}", cluster.path("secrets"));
        cluster.request("PATCH", &path, Some(("application/merge-patch+json", &patch))).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The store had moved, 0.2.0 could not read its data, and nothing had said so.
    #[test]
    fn the_loss_of_the_stores_data_is_announced_also_for_one_member() {
        let announces = |values: Value, target| {
            let mut losses = Vec::new();
            all_values(&values, target, &mut losses).unwrap();
            losses.contains(&Loss::other(NEWER_STORE))
        };
        assert!(announces(json!({"defaultsOf": "0.2.0", "store": {"nodeName": "b"}}), Defaults::V0_2));
        assert!(!announces(json!({"etcd": {"enabled": true}}), Defaults::V0_2));
        assert!(!announces(json!({}), Defaults::V0_3));
    }
}
