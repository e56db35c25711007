//! Merges what several clusters export under one name into one service, by the rules of the Multi-Cluster Services API:
//! the oldest export wins, and conflicts are reported.

use std::cmp::Ordering;

use model::ClusterName;
use wire::service_export::{ExportPort, ServiceExport, SessionAffinity};

/// The traffic policy of a Service that does not set one.
const DEFAULT_TRAFFIC_POLICY: &str = "Cluster";

/// A merged service. All clusters get the same one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Merged {
    /// The merged fields. `cluster` is the cluster with the oldest export.
    pub service: ServiceExport,
    /// The clusters that export the service, sorted by name.
    pub clusters: Vec<ClusterName>,
    /// The first conflict between their exports.
    pub conflict: Option<Conflict>,
}

/// A conflict between exports, for the condition `Conflict` of each ServiceExport.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Conflict {
    /// The reason, as the API defines it.
    pub reason: &'static str,
    /// Which cluster wants what.
    pub message: String,
}

/// A field that must be equal in all exports: its name, the reason for a conflict, and a function that reads it.
type Field = (&'static str, &'static str, fn(&ServiceExport) -> String);

/// In the order in which they are compared.
const FIELDS: [Field; 7] = [
    ("type", "TypeConflict", |it| if it.headless { "Headless" } else { "ClusterSetIP" }.to_owned()),
    ("sessionAffinity", "SessionAffinityConflict", |it| match it.session_affinity {
        SessionAffinity::None => "None".to_owned(),
        SessionAffinity::ClientIp { .. } => "ClientIP".to_owned(),
    }),
    ("sessionAffinityConfig", "SessionAffinityConfigConflict", |it| match it.session_affinity {
        SessionAffinity::ClientIp { timeout_secs: Some(secs) } => format!("{secs} s"),
        _ => String::new(),
    }),
    ("annotations", "AnnotationsConflict", |it| format!("{:?}", it.annotations)),
    ("labels", "LabelsConflict", |it| format!("{:?}", it.labels)),
    ("internalTrafficPolicy", "InternalTrafficPolicyConflict", |it| match it.internal_traffic_policy.as_str() {
        "" => DEFAULT_TRAFFIC_POLICY.to_owned(),
        policy => policy.to_owned(),
    }),
    ("trafficDistribution", "TrafficDistributionConflict", |it| it.traffic_distribution.clone()),
];

/// Merges the exports of one name; `None` without any.
pub fn merge(exports: &[ServiceExport]) -> Option<Merged> {
    let mut exports: Vec<&ServiceExport> = exports.iter().collect();
    exports.sort_by(|a, b| older(a, b));
    let oldest = *exports.first()?;
    let (ports, port_conflict) = ports(&exports);
    let (ip_families, family_conflict) = ip_families(&exports);
    let mut clusters: Vec<ClusterName> = exports.iter().map(|export| export.cluster.clone()).collect();
    clusters.sort();
    Some(Merged {
        service: ServiceExport { ports, ip_families, ..oldest.clone() },
        clusters,
        conflict: port_conflict.or(family_conflict).or_else(|| fields(&exports)),
    })
}

fn older(a: &ServiceExport, b: &ServiceExport) -> Ordering {
    (a.created, &a.cluster).cmp(&(b.created, &b.cluster))
}

/// Merges the ports. Of ports with the same number and protocol, or with the same name, the oldest wins.
fn ports(exports: &[&ServiceExport]) -> (Vec<ExportPort>, Option<Conflict>) {
    let mut merged: Vec<(&ExportPort, &ClusterName)> = Vec::new();
    let mut conflicts = Vec::new();
    let alike = |a: &ExportPort, b: &ExportPort| (a.port, &a.protocol) == (b.port, &b.protocol);
    for (port, cluster) in exports.iter().flat_map(|it| it.ports.iter().map(|port| (port, &it.cluster))) {
        let shown = show(port);
        let named = merged.iter().find(|(known, _)| known.name == port.name);
        if let Some((known, owner)) = named.filter(|(known, _)| !alike(known, port)) {
            conflicts.push(format!("{cluster} gives {shown} the name that {owner} gives {}", show(known)));
            continue;
        }
        match merged.iter().find(|(known, _)| alike(known, port)) {
            None => merged.push((port, cluster)),
            Some((known, owner)) if known.name != port.name => {
                conflicts.push(format!("{cluster} has {shown}, which {owner} calls {:?}", known.name));
            }
            Some((known, owner)) if app(known) != app(port) => {
                conflicts.push(format!("appProtocol of {shown} in {cluster} is not {:?} as in {owner}", app(known)));
            }
            Some(_) => {}
        }
    }
    let merged: Vec<ExportPort> = merged.into_iter().map(|(port, _)| port.clone()).collect();
    let same = |ports: &[ExportPort]| {
        ports.len() == merged.len()
            && ports.iter().zip(&merged).all(|(a, b)| alike(a, b) && a.name == b.name && app(a) == app(b))
    };
    let odd = exports.iter().find(|export| !same(&export.ports));
    let unequal = odd.map(|odd| format!("{} lacks some ports or lists them in another order", odd.cluster));
    let message = conflicts.into_iter().next().or(unequal);
    (merged, message.map(|message| Conflict { reason: "PortConflict", message }))
}

fn app(port: &ExportPort) -> &str {
    port.app_protocol.as_deref().unwrap_or_default()
}

fn show(port: &ExportPort) -> String {
    format!("{:?} {}/{}", port.name, port.port, port.protocol)
}

/// The IP families that all exports have in common. An export that would leave none is skipped, so only traffic
/// from its cluster is not served.
fn ip_families(exports: &[&ServiceExport]) -> (Vec<String>, Option<Conflict>) {
    // Cilium 1.18 and older do not export this field.
    let mut telling = exports.iter().filter(|export| !export.ip_families.is_empty());
    let mut common = telling.next().map(|export| export.ip_families.clone()).unwrap_or_default();
    let mut conflict = None;
    for export in telling {
        let both: Vec<String> = common.iter().filter(|family| export.ip_families.contains(family)).cloned().collect();
        if both.is_empty() {
            let message = format!("{} has none of {}", export.cluster, common.join(", "));
            conflict.get_or_insert(Conflict { reason: "IPFamilyConflict", message });
        } else {
            common = both;
        }
    }
    (common, conflict)
}

/// The first field in which an export differs from the oldest one. Older exports are checked first.
fn fields(exports: &[&ServiceExport]) -> Option<Conflict> {
    let (oldest, others) = exports.split_first()?;
    let differs = |export: &&&ServiceExport, (_, _, read): &Field| read(export) != read(oldest);
    let (name, reason, read) = others.iter().find_map(|export| FIELDS.iter().find(|field| differs(&export, field)))?;
    let count = others.iter().filter(|export| differs(export, &(name, reason, *read))).count();
    let message = format!(
        "{name}: {count} of {} clusters differ from {:?} of {}, whose export is the oldest and is used",
        exports.len(),
        read(oldest),
        oldest.cluster
    );
    Some(Conflict { reason, message })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn port(text: &str) -> ExportPort {
        let words: Vec<&str> = text.split(' ').collect();
        let app_protocol = words.get(3).map(|app| (*app).to_owned());
        let port = words[1].parse().unwrap();
        ExportPort { name: words[0].to_owned(), protocol: words[2].to_owned(), app_protocol, port }
    }

    /// An export that is `age` seconds old.
    fn export(cluster: &str, age: i64, ports: &[&str]) -> ServiceExport {
        ServiceExport {
            cluster: cluster.parse().unwrap(),
            name: "shop/cart".parse().unwrap(),
            annotations: Default::default(),
            labels: Default::default(),
            created: jiff::Timestamp::from_second(1_000_000 - age).unwrap(),
            ports: ports.iter().map(|text| port(text)).collect(),
            headless: false,
            session_affinity: SessionAffinity::None,
            ip_families: vec!["IPv4".to_owned()],
            internal_traffic_policy: String::new(),
            traffic_distribution: String::new(),
        }
    }

    #[track_caller]
    fn check(exports: &[ServiceExport], ports: &str, conflict: &str) {
        let merged = merge(exports).unwrap();
        let shown: Vec<String> = merged.service.ports.iter().map(show).collect();
        assert_eq!(shown.join(", ").replace('"', ""), ports);
        let found = merged.conflict.map(|it| format!("{}: {}", it.reason, it.message)).unwrap_or_default();
        assert!(found.contains(conflict) && found.is_empty() == conflict.is_empty(), "{found:?}, not {conflict:?}");
    }

    #[test]
    fn ports_are_merged_and_the_oldest_wins() {
        let http = "http 80 TCP";
        check(&[export("b", 5, &[http]), export("a", 5, &[http])], "http 80/TCP", "");
        // Among exports of equal age, the first cluster by name counts as the oldest.
        check(&[export("b", 5, &["web 80 TCP"]), export("a", 5, &[http])], "http 80/TCP", "PortConflict: b has");
        check(&[export("a", 5, &[http]), export("b", 9, &["http 81 TCP"])], "http 81/TCP", "PortConflict: a gives");
        check(
            &[export("a", 5, &[http]), export("b", 1, &[http, "x 9 UDP"])],
            "http 80/TCP, x 9/UDP",
            "PortConflict: a",
        );
        check(
            &[export("a", 5, &["http 80 TCP h2"]), export("b", 1, &[http])],
            "http 80/TCP",
            "PortConflict: appProtocol",
        );
    }

    #[test]
    fn one_disagreement_is_told_and_ports_come_first() {
        let with = |change: fn(&mut ServiceExport)| {
            let mut young = export("b", 1, &["http 80 TCP"]);
            change(&mut young);
            [export("a", 5, &["http 80 TCP"]), young]
        };
        let http = "http 80/TCP";
        check(&with(|it| it.ip_families = vec!["IPv6".to_owned()]), http, "IPFamilyConflict: b has none of IPv4");
        check(&with(|it| it.ip_families.clear()), http, "");
        check(&with(|it| it.internal_traffic_policy = "Cluster".to_owned()), http, "");
        check(&with(|it| it.internal_traffic_policy = "Local".to_owned()), http, "InternalTrafficPolicyConflict");
        let both = with(|it| {
            it.labels.insert("a".to_owned(), "b".to_owned());
            it.headless = true;
        });
        check(&both, http, "TypeConflict: type: 1 of 2 clusters differ from \"ClusterSetIP\" of a");
        let merged = merge(&both).unwrap();
        assert_eq!((merged.clusters.len(), merged.service.headless), (2, false));
        let families = [["IPv4", "IPv6"], ["IPv6", "IPv4"]].map(|families| families.map(str::to_owned).to_vec());
        let mut exports = [export("a", 5, &[]), export("b", 4, &[])];
        exports.iter_mut().zip(families).for_each(|(export, families)| export.ip_families = families);
        assert_eq!(merge(&exports).unwrap().service.ip_families, ["IPv4", "IPv6"], "in the order of the oldest");
        assert!(merge(&[]).is_none());
    }
}
