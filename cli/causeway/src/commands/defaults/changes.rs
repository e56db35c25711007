//! What the defaults of a newer release change for an installation with certain options and Helm values.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use model::{Defaults, NewDefault, Release};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The table from which the chart takes its defaults.
const OF_CHART: &str = include_str!("../../../../../deploy/helm/causeway/files/defaults-of.yaml");

/// The options that put programs on a node's own devices.
const AT_DEVICES: [&str; 6] = [
    "kube-proxy-replacement",
    "enable-host-port",
    "enable-ipv4-masquerade",
    "enable-ipv6-masquerade",
    "enable-host-firewall",
    "enable-egress-gateway",
];

/// The options of agents, by name.
#[derive(Default, Clone, Deserialize)]
pub(crate) struct Options(pub(crate) BTreeMap<String, String>);

#[derive(Debug, Clone, Serialize)]
pub(crate) struct Change {
    since: String,
    pub(crate) text: String,
}

/// A row of [`OF_CHART`], under the path of its value.
#[derive(Deserialize)]
struct OfChart {
    since: String,
    change: String,
    undone: Option<String>,
}

/// Those that a release after `older` has brought, up to `newer`.
pub(crate) fn of_agents(older: Defaults, newer: Defaults, options: &Options) -> Vec<Change> {
    let is_between = |default: &NewDefault| newer.have(*default) && !older.have(*default);
    let change = |default: NewDefault| Change { since: default.since().to_string(), text: text(default).to_owned() };
    NewDefault::ALL.into_iter().filter(is_between).filter(|default| matters(*default, options)).map(change).collect()
}

/// The same for the chart.
pub(crate) fn of_chart(older: Defaults, newer: Defaults, given: &Value) -> Result<Vec<Change>> {
    let change = |(path, row): (String, OfChart)| Change { since: row.since, text: format!("{path}: {}", row.change) };
    Ok(rows(older, newer, given)?.into_iter().map(change).collect())
}

/// What the chart does otherwise on the way from `newer` back to `older`, beside what the options of agents tell.
pub(crate) fn undone_in_chart(older: Defaults, newer: Defaults, given: &Value) -> Result<Vec<String>> {
    let text = |(path, row): (String, OfChart)| Some(format!("{path}: {}", row.undone?));
    Ok(rows(older, newer, given)?.into_iter().filter_map(text).collect())
}

/// A value that is given stays as it is.
fn rows(older: Defaults, newer: Defaults, given: &Value) -> Result<Vec<(String, OfChart)>> {
    let table: BTreeMap<String, OfChart> = serde_saphyr::from_str(OF_CHART).context("understand defaults-of.yaml")?;
    let mut rows = Vec::new();
    for (path, row) in table {
        let release: Release = row.since.parse()?;
        let is_given = !path.split('.').fold(given, |section, key| &section[key]).is_null();
        if older.release() < release && release <= newer.release() && !is_given {
            rows.push((path, row));
        }
    }
    Ok(rows)
}

const WITH_ENVOY_CONFIGS: [&str; 3] = ["enable-envoy-config", "enable-ingress-controller", "enable-gateway-api"];

pub(crate) fn matters(default: NewDefault, options: &Options) -> bool {
    let has_tunnel = options.get("routing-mode") != "native";
    match default {
        NewDefault::AllDevices => AT_DEVICES.iter().any(|option| options.is_on(option)),
        NewDefault::SymmetricWaysToNodes | NewDefault::PublishedAbilitiesOnly => has_tunnel && !options.encrypts(),
        NewDefault::BalancersBesideKubeProxy => !options.is_on("kube-proxy-replacement"),
        NewDefault::XdpSelectsBackends => !["", "disabled"].contains(&options.get("bpf-lb-acceleration")),
        NewDefault::LocalRoutesAreHost => !options.is_on("enable-host-firewall"),
        NewDefault::GatewayFailover => options.is_on("enable-egress-gateway"),
        NewDefault::EnvoyLimitsForNamespaces => WITH_ENVOY_CONFIGS.iter().any(|option| options.is_on(option)),
        NewDefault::Http2BeforeRoutes => {
            options.is_on("enable-gateway-api") && !options.is_on("enable-gateway-api-alpn")
        }
        NewDefault::HostOwners => options.is_on("enable-ingress-controller"),
        NewDefault::HostKeepsToPodRanges | NewDefault::ClearOnlyByOption => {
            options.encrypts() && !options.is_on("enable-encryption-strict-mode-egress")
        }
        NewDefault::SourcesByRoute
        | NewDefault::SourceRangesInside
        | NewDefault::LimitsForLargePolicies
        | NewDefault::StrictProxyFields
        | NewDefault::AskedRestrictions
        | NewDefault::FlowMapsByProtocol => true,
    }
}

pub(crate) fn text(default: NewDefault) -> &'static str {
    match default {
        NewDefault::AllDevices => {
            "Node ports and host ports answer at every address of a node, and take their numbers from its own programs at 127.0.0.1. \
             Masquerading and the host firewall apply at every device that faces a network, but not at those of other pod networks, such \
             as cni0, unless they are named. --nodeport-addresses and --devices narrow that down"
        }
        NewDefault::SourcesByRoute => {
            "On a node with several addresses, the `src` of its routes becomes its own address, unless an option names that, and \
             the source of masquerading. Rules by source apply to translated packets"
        }
        NewDefault::LocalRoutesAreHost => {
            "The addresses of local routes are `host` to policy, so rules for `world` or by CIDR no longer match them"
        }
        NewDefault::GatewayFailover => {
            "An egress gateway that answers no ping is replaced by the next node that matches, so host policies must allow pings"
        }
        NewDefault::SymmetricWaysToNodes => {
            "Pods reach the addresses of other nodes masqueraded, or else through the tunnel. With masquerading those nodes see \
             the pod's node in place of the pod, unless their range is exempt"
        }
        NewDefault::SourceRangesInside => "loadBalancerSourceRanges also applies to pods and nodes",
        NewDefault::BalancersBesideKubeProxy => {
            "Pods get backends for external IPs and load balancers from Causeway, not from kube-proxy, and policy sees those \
             backends. Open connections to such addresses may be reset"
        }
        NewDefault::XdpSelectsBackends => {
            "XDP selects backends, so the host's firewall does not see the first packet of such a flow"
        }
        NewDefault::LimitsForLargePolicies => "Policies beyond the limits for large objects cut their pods off",
        NewDefault::StrictProxyFields => {
            "A policy with an error in its Secrets, TLS or listeners is refused whole, which may open its pods. `causeway policy \
             validate` finds those"
        }
        NewDefault::FlowMapsByProtocol => {
            "The API's maps ct4, ct6, nat4 and nat6 list only TCP. Other flows are in ct_any4 and so on"
        }
        NewDefault::PublishedAbilitiesOnly => {
            "Pods reach the addresses of Cilium's nodes, and of nodes that run 0.3.0 or older, beside the tunnel. Without \
             masquerading, the network must then carry the addresses of pods"
        }
        NewDefault::EnvoyLimitsForNamespaces => {
            "CiliumEnvoyConfigs of namespaces may use only listed fields of Envoy, and the objects of a namespace 128 MiB of its memory. \
             Alarms name the objects that would not be served. On the host's network, Ingresses and Gateways get no port that nodes need (docs/ingress.md), \
             and not the same one unless their labels for nodes exclude each other. Envoy reaches no backend that is one of its own addresses. \
             Other namespaces add no port to a Gateway that shares its address"
        }
        NewDefault::Http2BeforeRoutes => {
            "Listeners for HTTPS that admit GRPCRoutes offer HTTP/2, also while they have none. Their open connections end once"
        }
        NewDefault::HostOwners => {
            "A host name of the shared Ingresses belongs to the namespace of the oldest. Alarms name the Ingresses that would lose \
             rules. A dot at the end of a host is ignored. Hosts with a wildcard certificate take as much room as others, and their open connections end once"
        }
        NewDefault::HostKeepsToPodRanges => {
            "A node's own processes no longer reach hosts within the cluster's pool that are no pods. If the pool overlaps your network, \
             narrow it by --encryption-strict-egress-cidr first"
        }
        NewDefault::ClearOnlyByOption => {
            "Nodes of this cluster that do not encrypt are cut off, unless --encryption-clear-clusters names it. `causeway encrypt \
             status` shows those as `clear`. Pods reach floating addresses of nodes encrypted and unmasqueraded, unless \
             --encryption-clear-addresses names them"
        }
        NewDefault::AskedRestrictions => {
            "Services are served only with the type and on the nodes that their annotations name, and source ranges guard external \
             IPs too. Ingresses with ingress-nginx's annotations for logins or source ranges answer 403. Alarms name these objects"
        }
    }
}

// === impl Options ===

impl Options {
    /// Empty if it is not set.
    pub(crate) fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    pub(crate) fn is_on(&self, name: &str) -> bool {
        let value = self.get(name);
        runtime::truth(value).unwrap_or(value == "strict")
    }

    pub(crate) fn encrypts(&self) -> bool {
        self.is_on("enable-wireguard") || self.is_on("enable-ipsec")
    }

    /// `None` for a release that has only its own.
    pub(crate) fn defaults(&self) -> Result<Option<Defaults>> {
        let defaults = self.0.get("defaults-of").map(|release| release.parse()).transpose();
        defaults.context("this program is older than the installation")
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn beginnings(changes: &[Change]) -> Vec<&str> {
        changes.iter().filter_map(|change| change.text.split([' ', ':']).next()).collect()
    }

    #[test]
    fn only_what_would_change_is_listed() {
        let options = json!({"routing-mode": "native", "kube-proxy-replacement": "true"});
        let options: Options = serde_json::from_value(options).unwrap();
        let listed = of_agents(Defaults::V0_2, Defaults::NEWEST, &options);
        assert_eq!(
            beginnings(&listed),
            ["Node", "On", "The", "loadBalancerSourceRanges", "Policies", "A", "The", "Services"]
        );
        assert_eq!(beginnings(&of_agents(Defaults::V0_3, Defaults::NEWEST, &options)), ["Services"]);
        assert_eq!(of_agents(Defaults::V0_3, Defaults::NEWEST, &Options::default()).len(), 2);

        let given = json!({"store": {"tls": {"method": "helm"}}});
        let listed = of_chart(Defaults::V0_3, Defaults::NEWEST, &given).unwrap();
        assert_eq!(
            beginnings(&listed),
            ["admissionPolicies.enabled", "clustermesh.apiserver.tls.auto.method", "store.users.perNode", "values"]
        );
        assert!(beginnings(&of_chart(Defaults::V0_2, Defaults::V0_3, &given).unwrap()).contains(&"store.members"));
    }
}
