//! The fields of a Kubernetes Service that load balancing needs.

use std::{collections::BTreeMap, net::IpAddr};

use crate::{Exposure, Families, IpFamily, Labels, PortProto, Protocol, RequestBalancing, ServiceName};

/// Label of a derived Service of the Multi-Cluster Services API, with the name of its ServiceImport or ServiceExport.
pub const IMPORTED_SERVICE: &str = "multicluster.kubernetes.io/service-name";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Service {
    pub name: ServiceName,
    /// The cluster IPs in the object; empty for a headless service, and if [`Self::wants_address`].
    pub cluster_ips: Vec<IpAddr>,
    pub ports: Vec<ServicePort>,
    /// Empty: the endpoints are not managed by Kubernetes.
    pub selector: BTreeMap<String, String>,
    pub labels: BTreeMap<String, String>,
    pub headless: bool,
    pub sharing: Sharing,
    pub prefers: Prefers,
    pub traits: ServiceTraits,
}

/// Which backends clients prefer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Prefers {
    /// No preference.
    #[default]
    Any,
    /// Backends for the client's zone.
    SameZone,
    /// Backends on the client's node.
    SameNode,
}

/// Other settings of a Service, most of which the MCS API exports. Values are those of Kubernetes; an empty text
/// means that the field is not set.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ServiceTraits {
    /// The type ExternalName: an alias for an external name, without endpoints.
    pub is_external_name: bool,
    /// Session affinity, with its timeout in seconds if set.
    pub client_ip_affinity: Option<Option<u32>>,
    pub ip_families: Vec<String>,
    pub ip_family_policy: String,
    pub internal_traffic_policy: String,
    pub traffic_distribution: String,
    pub exposure: Exposure,
    pub requests: RequestBalancing,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ServicePort {
    /// Empty for a single unnamed port.
    pub name: String,
    pub port: u16,
    pub proto: Protocol,
    pub target: TargetPort,
    pub app_protocol: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum TargetPort {
    Number(u16),
    /// The name of a port of the pods.
    Name(String),
}

/// The settings for other clusters, from the annotations of a Service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Sharing {
    /// Backends of other clusters are used, too.
    pub global: bool,
    /// The backends are exported to other clusters. Requires `global`.
    pub shared: bool,
    pub affinity: Affinity,
}

/// Which backends a global service prefers if both local and remote ones are healthy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub enum Affinity {
    #[default]
    None,
    Local,
    Remote,
}

// === impl Service ===

impl Service {
    /// How long a client keeps its backend, in seconds. The default and the limit are those of Kubernetes.
    pub fn affinity_secs(&self) -> Option<u32> {
        self.traits.client_ip_affinity.map(|secs| secs.filter(|secs| *secs > 0).unwrap_or(10_800).min(86_400))
    }

    /// The labels that a `serviceSelector` sees: its own, its namespace and its name.
    pub fn selectable_labels(&self) -> Labels {
        let mut labels = self.labels.clone();
        labels.insert("io.kubernetes.service.namespace".to_owned(), self.name.namespace().to_owned());
        labels.insert("io.kubernetes.service.name".to_owned(), self.name.name().to_owned());
        Labels::of_object(&labels)
    }

    /// The ports that are to be given a node port.
    pub fn ports_without_node_port(&self) -> impl Iterator<Item = PortProto> {
        let exposure = &self.traits.exposure;
        let ports = self.ports.iter().map(|port| PortProto::new(port.port, port.proto));
        ports.filter(|port| exposure.wants_node_ports && !exposure.node_ports.contains_key(port))
    }

    /// Whether it lacks a node port, or the address of a load balancer.
    pub fn wants_exposure(&self) -> bool {
        self.traits.exposure.wants_balancer_ips() || self.ports_without_node_port().next().is_some()
    }

    /// Whether the cluster must assign an address to the Service.
    ///
    /// That is not the case for derived Services of the Multi-Cluster Services API: the ServiceImport has their
    /// addresses.
    pub fn wants_address(&self) -> bool {
        self.cluster_ips.is_empty()
            && !self.headless
            && !self.traits.is_external_name
            && !self.ports.is_empty()
            && !self.labels.contains_key(IMPORTED_SERVICE)
    }

    /// The address families that the Service needs, the first one first. `cluster` has the families of the cluster.
    ///
    /// As in Kubernetes, it gets one address of the first family, unless it requests both. Families that it requests by
    /// name are returned even if the cluster does not have them.
    pub fn address_families(&self, cluster: Families) -> Vec<IpFamily> {
        let is_there = |family: &IpFamily| match family {
            IpFamily::Ipv4 => cluster.ipv4,
            IpFamily::Ipv6 => cluster.ipv6,
        };
        let named: Vec<IpFamily> =
            self.traits.ip_families.iter().filter_map(|word| IpFamily::from_word(word)).collect();
        let others = IpFamily::ALL.into_iter().filter(|family| !named.contains(family));
        let all = named.iter().copied().chain(others);
        match self.traits.ip_family_policy.as_str() {
            "RequireDualStack" => all.collect(),
            "PreferDualStack" => all.filter(is_there).collect(),
            // Two families without a policy request both.
            "" if named.len() > 1 => named,
            _ if named.is_empty() => all.filter(is_there).take(1).collect(),
            _ => named.into_iter().take(1).collect(),
        }
    }
}

// === impl Prefers ===

impl Prefers {
    /// The older annotation has precedence over the newer one.
    pub const TOPOLOGY: [&'static str; 2] =
        ["service.kubernetes.io/topology-aware-hints", "service.kubernetes.io/topology-mode"];

    /// Reads `spec.trafficDistribution`, or if it is not set, the annotations that preceded it.
    pub fn new(traffic_distribution: &str, annotations: &BTreeMap<String, String>) -> Self {
        let mode = Self::TOPOLOGY.iter().find_map(|key| annotations.get(*key)).map_or("", String::as_str);
        match (traffic_distribution, mode) {
            ("PreferSameZone" | "PreferClose", _) => Self::SameZone,
            ("PreferSameNode", _) => Self::SameNode,
            (_, "" | "disabled" | "Disabled") => Self::Any,
            _ => Self::SameZone,
        }
    }
}

// === impl Sharing ===

impl Sharing {
    pub const GLOBAL: [&'static str; 2] = ["service.cilium.io/global", "io.cilium/global-service"];
    pub const SHARED: [&'static str; 2] = ["service.cilium.io/shared", "io.cilium/shared-service"];
    pub const AFFINITY: [&'static str; 2] = ["service.cilium.io/affinity", "io.cilium/service-affinity"];

    /// Reads the annotations, or their legacy names if they are missing. An unknown affinity means none, as in Cilium,
    /// and is returned as the second value for a warning.
    pub fn from_annotations(annotations: &BTreeMap<String, String>) -> (Self, Option<&str>) {
        let get = |keys: [&str; 2]| keys.iter().find_map(|k| annotations.get(*k)).map(String::as_str);
        let is_true = |text: &str| text.eq_ignore_ascii_case("true");
        let global = get(Self::GLOBAL).is_some_and(is_true);
        let shared = global && get(Self::SHARED).is_none_or(is_true);
        let written = get(Self::AFFINITY).unwrap_or_default();
        let (affinity, unknown) = match written.to_ascii_lowercase().as_str() {
            "" | "none" => (Affinity::None, None),
            "local" => (Affinity::Local, None),
            "remote" => (Affinity::Remote, None),
            _ => (Affinity::None, Some(written)),
        };
        (Self { global, shared, affinity }, unknown)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service() -> Service {
        let target = TargetPort::Number(8080);
        let port = ServicePort { name: String::new(), port: 80, proto: Protocol::Tcp, target, app_protocol: None };
        Service {
            name: "shop/web".parse().unwrap(),
            cluster_ips: Vec::new(),
            ports: vec![port],
            selector: BTreeMap::new(),
            labels: BTreeMap::new(),
            headless: false,
            sharing: Sharing::default(),
            prefers: Prefers::Any,
            traits: ServiceTraits::default(),
        }
    }

    #[test]
    fn a_service_that_clients_reach_and_that_names_no_address_wants_one() {
        fn check(change: impl FnOnce(&mut Service), wants: bool) {
            let mut service = service();
            change(&mut service);
            assert_eq!(service.wants_address(), wants, "{service:?}");
        }
        check(|_| {}, true);
        check(|it| it.selector.clear(), true);
        check(|it| it.cluster_ips.push("10.96.0.1".parse().unwrap()), false);
        check(|it| it.headless = true, false);
        check(|it| it.traits.is_external_name = true, false);
        check(|it| it.ports.clear(), false);
        check(|it| drop(it.labels.insert(IMPORTED_SERVICE.to_owned(), "web".to_owned())), false);
    }

    #[test]
    fn an_address_is_of_the_first_family_unless_both_are_asked_for() {
        /// `families` and `expect` as digits.
        fn check(policy: &str, families: &str, cluster: &str, expect: &str) {
            let mut service = service();
            service.traits.ip_family_policy = policy.to_owned();
            service.traits.ip_families = families.chars().map(|digit| format!("IPv{digit}")).collect();
            let cluster = Families { ipv4: cluster.contains('4'), ipv6: cluster.contains('6') };
            let got = service.address_families(cluster).into_iter().map(|family| &family.as_str()[3..]);
            assert_eq!(got.collect::<String>(), expect, "{policy} {families} {cluster:?}");
        }
        check("", "", "46", "4");
        check("", "", "6", "6");
        check("", "", "", "");
        check("", "6", "46", "6");
        check("", "64", "46", "64");
        check("SingleStack", "64", "46", "6");
        check("SingleStack", "6", "4", "6");
        check("PreferDualStack", "", "46", "46");
        check("PreferDualStack", "6", "46", "64");
        check("PreferDualStack", "", "4", "4");
        check("RequireDualStack", "", "4", "46");
    }

    #[test]
    fn a_field_and_older_annotations_say_who_is_preferred() {
        let check = |field: &str, annotations: &[(&str, &str)], expect: Prefers| {
            let map = annotations.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
            assert_eq!(Prefers::new(field, &map), expect, "{field} {annotations:?}");
        };
        let [hints, mode] = Prefers::TOPOLOGY;
        check("", &[], Prefers::Any);
        check("PreferClose", &[], Prefers::SameZone);
        check("PreferSameNode", &[(mode, "Auto")], Prefers::SameNode);
        check("", &[(mode, "Auto")], Prefers::SameZone);
        check("", &[(hints, "disabled"), (mode, "Auto")], Prefers::Any);
        check("Unheard", &[(mode, "Disabled")], Prefers::Any);
    }

    #[test]
    fn annotations_say_what_is_shared() {
        fn check(annotations: &[(&str, &str)], global: bool, shared: bool, affinity: Affinity) {
            let map = annotations.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
            assert_eq!(Sharing::from_annotations(&map).0, Sharing { global, shared, affinity }, "{annotations:?}");
        }
        let [global, old_global] = Sharing::GLOBAL;
        let [shared, old_shared] = Sharing::SHARED;
        let [affinity, _] = Sharing::AFFINITY;
        check(&[], false, false, Affinity::None);
        check(&[(global, "true")], true, true, Affinity::None);
        check(&[(old_global, "True"), (affinity, "Local")], true, true, Affinity::Local);
        check(&[(global, "true"), (shared, "false")], true, false, Affinity::None);
        check(&[(global, "true"), (old_shared, "false"), (affinity, "remote")], true, false, Affinity::Remote);
        check(&[(global, "false"), (old_global, "true")], false, false, Affinity::None);
        check(&[(shared, "true")], false, false, Affinity::None);
        let map = BTreeMap::from([(affinity.to_owned(), "near".to_owned())]);
        assert_eq!(Sharing::from_annotations(&map).1, Some("near"));
    }
}
