//! What agents do otherwise under an older release, on a host or by the chart. It compares what holds before and after,
//! because a feature that ends takes with it the defaults that it has turned on.

use model::{Defaults, NewDefault};

use super::losses::{Kind, Loss};
use super::options_file::is_taken;
use crate::commands::defaults::changes::{self, Options};

/// An option that asks for something which an older release may lack.
struct Feature {
    option: &'static str,
    kind: Kind,
    loss: &'static str,
}

const NOT_ENCRYPTED: &str =
    "Traffic is no longer encrypted, and is interrupted until all nodes of the mesh are prepared";

const FEATURES: [Feature; 14] = [
    Feature { option: "enable-wireguard", kind: Kind::Security, loss: NOT_ENCRYPTED },
    Feature { option: "enable-ipsec", kind: Kind::Security, loss: NOT_ENCRYPTED },
    Feature {
        option: "nodeport-addresses",
        kind: Kind::Security,
        loss: "Node ports open at the node's own addresses, and close at all others",
    },
    Feature { option: "enable-bandwidth-manager", kind: Kind::Security, loss: "The bandwidth of pods is not limited" },
    Feature {
        option: "tunnel-protocol",
        kind: Kind::Other,
        loss: "The tunnel becomes VXLAN, so traffic is interrupted until all nodes of the mesh are prepared",
    },
    Feature { option: "enable-hubble", kind: Kind::Other, loss: "Hubble records no flows, and its relay and UI end" },
    Feature {
        option: "enable-service-dns",
        kind: Kind::Other,
        loss: "Pods that were started with this host as their name server resolve no names until they are started again",
    },
    Feature { option: HOST_PORTS, kind: Kind::Other, loss: "The host ports of pods are not served" },
    Feature {
        option: "enable-bgp-control-plane",
        kind: Kind::Other,
        loss: "Routers lose the routes that BGP gave them",
    },
    Feature { option: "enable-ingress-controller", kind: Kind::Other, loss: "Ingresses are not served" },
    Feature { option: "enable-gateway-api", kind: Kind::Other, loss: "Gateways are not served" },
    Feature { option: "loadbalancer-l7", kind: Kind::Other, loss: "Envoy balances no requests to Services" },
    Feature {
        option: "enable-envoy-config",
        kind: Kind::Security,
        loss: "CiliumEnvoyConfigs have no effect, so clients reach the backends of their Services unchecked",
    },
    Feature { option: "enable-local-redirect-policy", kind: Kind::Other, loss: "Local redirects end" },
];

const HOST_PORTS: &str = "enable-host-port";
pub(super) const ENVOY: &str = "enable-l7-proxy";
const AUTHENTICATION: &str = "mesh-auth-mutual-enabled";

/// Its agent takes over the tracked flows, but not the table of translations.
const FLOWS_IN_0_2: &str = "When an agent of 0.2.0 starts, connections that its node translates may be reset or fail to open: \
    those that are masqueraded, come from outside, use a node port, or go from the node itself to a Service. Such flows of UDP may lose \
    a datagram, or get another port or backend";

const FAULTS_IN_0_2: &str = "The faults that the changelog of 0.3.0 marks with \"Security\" are back. They include ways past policy, \
    the host firewall and egress gateways";

const OPENED_IN_0_2: &str = "Pods become open: with policy-on-unsupported=open, 0.2.0 drops each policy that has a rule for HTTP, TLS, a \
    listener or authentication. Set it to closed first, and such rules allow nothing";

const FEWER_DEVICES: &str = "0.2.0 serves only the devices with a default route or the node's address. Name the other Ethernet devices in `devices` first";

const DEVICES_BEYOND_0_2: &str = "The host firewall opens at devices without Ethernet, such as those of a VPN, and at cards without an \
    address. 0.2.0 cannot serve them, whatever `devices` says: guard them by other means first";

const BACKENDS_ON_NODES: &str = "Connections from a node port or load balancer to a backend on another host's network end once. New ones \
    are in the clear between the nodes, except with --encrypt-node";

/// Nobody has to set an option for these, so no option tells whether they are in use.
const LACKING_IN_0_2: &str = "All else that the changelog of 0.3.0 lists as added ends, too. That includes node ports and masquerading at \
    VPN devices and at cards without an address, multipath routes, node ports at loopback and floating addresses, podman and ctr, and \
    the Multi-Cluster Services API on Kubernetes";

/// An agent as it is set up.
struct Agent {
    defaults: Defaults,
    options: Options,
}

pub(super) fn losses(options: &Options, present: Defaults, target: Defaults) -> Vec<Loss> {
    let before = Agent { defaults: present, options: options.clone() };
    let mut after = Agent { defaults: target, options: options.clone() };
    after.options.0.retain(|name, value| is_taken(target, name, value));

    let mut losses = Vec::new();
    losses.extend(of_devices(&before, &after));
    losses.extend(of_devices_beyond_0_2(&before, &after));
    losses.extend(of_features(&before, &after));
    losses.extend(of_rules(&before, &after));
    losses.extend(of_backends_on_nodes(&after));
    losses.extend(NewDefault::ALL.into_iter().filter_map(|default| of_default(default, &before, &after)));
    if target == Defaults::V0_2 {
        losses.push(Loss::of_security(FAULTS_IN_0_2));
        losses.push(Loss::other(FLOWS_IN_0_2));
        losses.push(Loss::other(LACKING_IN_0_2));
    }
    losses
}

fn asks_for_something(value: &str) -> bool {
    !["", "disabled", "vxlan"].contains(&value) && runtime::truth(value) != Some(false)
}

fn of_devices(before: &Agent, after: &Agent) -> Option<Loss> {
    if !before.serves_all_devices() || after.serves_all_devices() || !before.options.get("devices").is_empty() {
        return None;
    }
    if before.options.is_on("enable-host-firewall") {
        return Some(Loss::of_security(format!("The host firewall opens at further devices: {FEWER_DEVICES}")));
    }
    changes::matters(NewDefault::AllDevices, &before.options).then(|| Loss::other(FEWER_DEVICES))
}

fn of_devices_beyond_0_2(before: &Agent, after: &Agent) -> Option<Loss> {
    let opens = before.options.is_on("enable-host-firewall") && after.defaults == Defaults::V0_2;
    opens.then(|| Loss::of_security(DEVICES_BEYOND_0_2))
}

fn of_features(before: &Agent, after: &Agent) -> Vec<Loss> {
    let ends = |feature: &&Feature| before.uses(feature.option) && !after.uses(feature.option);
    FEATURES.iter().filter(ends).map(|feature| Loss { kind: feature.kind, text: feature.loss.to_owned() }).collect()
}

fn of_backends_on_nodes(after: &Agent) -> Option<Loss> {
    let options = &after.options;
    let took_the_tunnel =
        options.encrypts() && options.is_on("kube-proxy-replacement") && options.get("routing-mode") != "native";
    (took_the_tunnel && !options.is_on("enable-host-firewall")).then(|| Loss::of_security(BACKENDS_ON_NODES))
}

/// Rules that need Envoy or authentication.
fn of_rules(before: &Agent, after: &Agent) -> Vec<Loss> {
    if after.defaults == Defaults::V0_2 && after.options.get("policy-on-unsupported") == "open" {
        return vec![Loss::of_security(OPENED_IN_0_2)];
    }
    let closed = [
        (ENVOY, "Envoy ends, so ports with rules for HTTP or TLS allow nothing"),
        (AUTHENTICATION, "Rules that require authentication allow nothing"),
    ];
    let ending = closed.into_iter().filter(|(option, _)| before.uses(option) && !after.uses(option));
    ending.map(|(_, text)| Loss::other(text)).collect()
}

fn of_default(default: NewDefault, before: &Agent, after: &Agent) -> Option<Loss> {
    match (before.has(default), after.has(default)) {
        (false, true) if changes::matters(default, &after.options) => Some(with(default)),
        (true, false) => without(default, before, after),
        _ => None,
    }
}

/// 0.3.0 has its own defaults, also for an installation that has kept those of 0.2.0.
fn with(default: NewDefault) -> Loss {
    let opens = matches!(
        default,
        NewDefault::AllDevices
            | NewDefault::LocalRoutesAreHost
            | NewDefault::XdpSelectsBackends
            | NewDefault::StrictProxyFields
    );
    Loss { kind: if opens { Kind::Security } else { Kind::Other }, text: changes::text(default).to_owned() }
}

fn without(default: NewDefault, before: &Agent, after: &Agent) -> Option<Loss> {
    let matters = changes::matters(default, &before.options) || changes::matters(default, &after.options);
    let loss = match default {
        _ if !matters => return None,
        // These have said it already.
        NewDefault::AllDevices if before.uses("nodeport-addresses") => return None,
        NewDefault::PublishedAbilitiesOnly if !after.has(NewDefault::SymmetricWaysToNodes) => return None,
        NewDefault::AllDevices => Loss::other("Node ports and host ports answer only at the node's own addresses"),
        NewDefault::SourcesByRoute => Loss::other(
            "On a node with several addresses, its own address, unless an option names that, and the source of masquerading may \
             become the first of the device. Rules by source no longer apply to translated packets",
        ),
        NewDefault::LocalRoutesAreHost => {
            Loss::of_security("The addresses of local routes are `world` to policy, and no longer `host`")
        }
        NewDefault::GatewayFailover => Loss::other("An egress gateway that dies is not replaced"),
        NewDefault::SymmetricWaysToNodes => Loss::other(
            "Pods reach the addresses of other nodes beside the tunnel and with their own address, so the network must carry that",
        ),
        NewDefault::SourceRangesInside => {
            Loss::of_security("Load balancers open to pods and nodes outside their loadBalancerSourceRanges")
        }
        NewDefault::BalancersBesideKubeProxy => Loss::other(
            "kube-proxy chooses the backends of external IPs and load balancers for pods, and policy sees those addresses in place \
             of the backends. Open connections to them may be reset",
        ),
        NewDefault::XdpSelectsBackends => {
            Loss::other("XDP only forwards flows that have begun through the host's stack")
        }
        NewDefault::LimitsForLargePolicies => {
            Loss::of_security("Only the kernel's maps limit policies, so one namespace can stall the agents for all")
        }
        NewDefault::StrictProxyFields => Loss::other(
            "A policy that is refused for an error in its Secrets, TLS or listeners comes into force, with those ports closed",
        ),
        NewDefault::FlowMapsByProtocol => Loss::other("The API's maps ct4, ct6, nat4 and nat6 list all protocols"),
        NewDefault::PublishedAbilitiesOnly => Loss::other(
            "The tunnel leads to the address of every node, also of those that run Cilium or 0.2.0 and serve no node ports there",
        ),
        NewDefault::EnvoyLimitsForNamespaces => {
            Loss::of_security("One namespace can fill the memory of the nodes' Envoy")
        }
        NewDefault::Http2BeforeRoutes => Loss::other(
            "Listeners for HTTPS without a GRPCRoute no longer offer HTTP/2, and their open connections end once",
        ),
        NewDefault::HostOwners => {
            Loss::of_security("Any namespace can add paths to the host names of the shared Ingresses")
        }
        NewDefault::HostKeepsToPodRanges => {
            Loss::of_security("A node's own processes reach the pods of an unknown node in the clear")
        }
        NewDefault::ClearOnlyByOption => Loss::of_security(
            "Nodes of this cluster that do not encrypt, and floating addresses, are reached in the clear",
        ),
        NewDefault::AskedRestrictions => Loss::of_security(
            "Services open with all their types and on all nodes, whatever service.cilium.io/type and /node say, and their external IPs \
             to all sources. Ingresses with ingress-nginx's annotations for logins or source ranges open to everybody",
        ),
    };
    Some(loss)
}

// === impl Agent ===

impl Agent {
    fn uses(&self, option: &str) -> bool {
        let is_included = option == HOST_PORTS && self.options.is_on("kube-proxy-replacement");
        is_included || asks_for_something(self.options.get(option))
    }

    fn has(&self, default: NewDefault) -> bool {
        // Only the tunnel is encrypted.
        let is_implied = default == NewDefault::SymmetricWaysToNodes && self.options.encrypts();
        is_implied || self.defaults.have(default)
    }

    fn serves_all_devices(&self) -> bool {
        self.options.encrypts() || self.defaults.have(NewDefault::AllDevices)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::downgrade::losses::report;

    /// What is told on the way to 0.2.0: of protection, and the rest.
    fn told(present: Defaults, options: &str) -> (String, String) {
        let pair =
            |word: &str| word.split_once('=').map_or((word.into(), "true".into()), |(a, b)| (a.into(), b.into()));
        let options = Options(options.split_whitespace().map(pair).collect());
        let report = report(Defaults::V0_2, &losses(&options, present, Defaults::V0_2));
        let (protection, rest) = report.split_once("Changes with").unwrap();
        (protection.to_owned(), rest.to_owned())
    }

    #[test]
    fn the_firewall_is_said_to_open_wherever_it_covers_all_devices() {
        let is_said =
            |present, more| told(present, &format!("enable-host-firewall {more}")).0.contains("opens at further");
        assert!(is_said(Defaults::V0_2, "enable-wireguard"));
        assert!(is_said(Defaults::V0_3, ""));
        assert!(!is_said(Defaults::V0_2, ""));
        assert!(!is_said(Defaults::V0_3, "devices=eth0"));
        // Regression: to name the device of a VPN ended the warning, and 0.2.0 left it open.
        assert!(told(Defaults::V0_2, "enable-host-firewall devices=eth0,tun0").0.contains("without Ethernet"));
        // With any defaults, today's agent serves a card that has a default route and no address.
        assert!(told(Defaults::V0_2, "enable-host-firewall").0.contains("cards without an address"));
        assert!(!told(Defaults::V0_3, "devices=eth0,tun0").0.contains("without Ethernet"));
    }

    #[test]
    fn the_end_of_encryption_changes_the_way_to_nodes_with_any_defaults() {
        assert!(told(Defaults::V0_2, "enable-ipsec").1.contains("beside the tunnel"));
        assert!(!told(Defaults::V0_2, "").1.contains("beside the tunnel"));
        assert!(!told(Defaults::V0_2, "enable-ipsec routing-mode=native").1.contains("beside the tunnel"));
    }

    #[test]
    fn a_feature_is_named_in_every_spelling_of_true() {
        for (value, is_on) in [("yes", true), ("On", true), ("1", true), ("off", false), ("false", false)] {
            let (protection, _) = told(Defaults::V0_3, &format!("enable-wireguard={value}"));
            assert_eq!(protection.contains("no longer encrypted"), is_on, "{value}");
        }
    }

    #[test]
    fn rules_are_not_said_to_allow_nothing_where_their_policies_are_dropped() {
        let (protection, rest) = told(Defaults::V0_3, "enable-l7-proxy policy-on-unsupported=open");
        assert!(protection.contains("Pods become open") && !rest.contains("allow nothing"));
        let (protection, rest) = told(Defaults::V0_3, "enable-l7-proxy policy-on-unsupported=closed");
        assert!(!protection.contains("Pods become open") && rest.contains("Envoy ends"));
    }

    #[test]
    fn host_ports_stay_with_the_replacement_of_kube_proxy() {
        assert!(told(Defaults::V0_3, "enable-host-port").1.contains("are not served"));
        assert!(!told(Defaults::V0_3, "enable-host-port kube-proxy-replacement").1.contains("are not served"));
    }

    #[test]
    fn the_way_to_0_3_tells_only_of_defaults_that_change() {
        let options =
            Options([("kube-proxy-replacement", "true"), (ENVOY, "true")].map(|(a, b)| (a.into(), b.into())).into());
        assert_eq!(losses(&options, Defaults::V0_3, Defaults::V0_3), []);
        assert!(losses(&options, Defaults::V0_2, Defaults::V0_3).contains(&with(NewDefault::AllDevices)));
        assert_eq!(losses(&options, Defaults::NEWEST, Defaults::V0_3).len(), 2);
    }
}
