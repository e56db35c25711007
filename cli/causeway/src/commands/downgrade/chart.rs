//! The way back for an installation by the chart: one more upgrade, with values that the older release can follow.

use anyhow::{Context, Result};
use cli_support::kubernetes::{Cluster, Release};
use cli_support::output::print;
use model::Defaults;
use serde_json::{Value, json};

use super::{FLOWS_IN_0_2, other_defaults, warn_of_open_pods};
use crate::commands::defaults::Installed;

/// Values that 0.2.0 does not follow, the one that turns each off, and what is lost then.
const LACKING: [(&str, &str, &str); 14] = [
    (
        "encryption.enabled",
        "false",
        "Traffic is no longer encrypted, and is interrupted until all agents of the mesh have restarted",
    ),
    ("authentication.mutual.spire.enabled", "false", "Rules that require authentication allow nothing"),
    (
        "tunnelProtocol",
        "vxlan",
        "The tunnel becomes VXLAN, so traffic is interrupted until all agents of the mesh have restarted",
    ),
    ("tunnelNotrack", "false", "Netfilter tracks the tunnel's packets"),
    ("bandwidthManager.enabled", "false", "The bandwidth of pods is not limited"),
    ("bgpControlPlane.enabled", "false", "Routers lose the routes that BGP gave them"),
    ("localRedirectPolicies.enabled", "false", "Local redirects end"),
    ("ingressController.enabled", "false", "Ingresses are not served"),
    ("gatewayAPI.enabled", "false", "Gateways are not served"),
    ("envoyConfig.enabled", "false", "CiliumEnvoyConfigs have no effect"),
    ("l7Proxy", "false", "Ports with rules for HTTP or TLS allow nothing"),
    ("hubble.enabled", "false", "Hubble records no flows"),
    ("hubble.relay.enabled", "false", "Hubble's relay ends"),
    ("hubble.ui.enabled", "false", "Hubble's UI ends"),
];

const SEVERAL_MEMBERS: &str = "0.2.0 cannot read the data of a store that has had several members. Its pod then fails until you \
    remove /var/lib/causeway-store/data on its node. The agents write their state again; pods with new labels wait until then";

pub(super) struct Plan {
    target: Defaults,
    release: Release,
    values: Value,
    /// Whether the method cronJob has issued certificates, which Helm may be going to issue.
    had_job: bool,
    pub(super) losses: Vec<String>,
}

impl Plan {
    pub(super) async fn read(cluster: &Cluster, target: Defaults) -> Result<Self> {
        let installed = Installed::read(cluster).await?;
        let mut losses = other_defaults(installed.defaults, target, |older, newer| installed.changes(older, newer))?;
        // It stays as long as a Secret belongs to it, whatever the method is now.
        let had_job = cluster.get(&format!("{}/causeway-certificates", cluster.path("configmaps"))).await?.is_some();
        let release = installed.release.with_context(|| {
            format!("nothing is changed: Helm has no release here. Apply this chart with defaultsOf={target} first")
        })?;
        release.check().await?;
        let mut values = release.values.clone();
        values["defaultsOf"] = json!(target.to_string());
        if target == Defaults::V0_2 {
            // A store that has shrunk again does not show it, so only one that could never grow is safe.
            let members = values.pointer_mut("/store/members").map(|given| std::mem::replace(given, json!(1)));
            let could_grow = installed.defaults != Defaults::V0_2 || members.is_some_and(|given| given != 1);
            losses.extend(could_grow.then(|| SEVERAL_MEMBERS.to_owned()));
            losses.push(FLOWS_IN_0_2.to_owned());
            losses.extend(turn_off(&mut values));
            warn_of_open_pods(&mut losses, &installed.options);
        }
        Ok(Self { target, release, values, had_job, losses })
    }

    pub(super) async fn carry_out(self, cluster: &Cluster) -> Result<()> {
        self.release.upgrade(cluster, &self.values).await?;
        if self.had_job {
            // The first has taken over the certificates of an earlier release's Job by hooks, of which a rollback knows nothing.
            self.release.upgrade(cluster, &self.values).await?;
            keep_authorities(cluster).await?;
        }
        let Cluster { context, namespace, .. } = cluster;
        print(&format!(
            "When `causeway status --context {context} -n {namespace} --wait` has ended, roll the release back to {}.\n",
            self.target
        ))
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

/// Returns what is lost.
fn turn_off(values: &mut Value) -> Vec<String> {
    let mut losses = Vec::new();
    for (path, off, loss) in LACKING {
        let off = off.parse().unwrap_or_else(|_| json!(off));
        if let Some(value) = values.pointer_mut(&format!("/{}", path.replace('.', "/")))
            && ![&off, &Value::Null, &json!("")].contains(&&*value)
        {
            *value = off;
            losses.push(format!("{path}: {loss}"));
        }
    }
    losses
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_on_is_turned_off_and_named() {
        let mut values =
            json!({"encryption": {"enabled": true, "type": "ipsec"}, "tunnelProtocol": "geneve", "l7Proxy": false});
        assert_eq!(turn_off(&mut values).len(), 2);
        assert_eq!(
            values,
            json!({"encryption": {"enabled": false, "type": "ipsec"}, "tunnelProtocol": "vxlan", "l7Proxy": false})
        );
        assert!(turn_off(&mut values).is_empty());
    }
}
