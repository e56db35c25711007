//! Parses Services.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use k8s_openapi::api::core::v1;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use model::{
    Exposure, Prefers, RequestBalancing, Service, ServiceName, ServicePort, ServiceTraits, Sharing, TargetPort,
};
use serde::Deserialize;
use serde_json::Value;

use super::{Object, ParseOptions, Verdict, metadata};
use crate::spelling::unknown;
use crate::{Refused, Remark, label};

mod balancer;
mod exposure;
mod requests;
mod restrictions;

/// Label of Services and EndpointSlices that another proxy handles. Like Cilium, the agent ignores them.
const OTHER_PROXY: &str = "service.kubernetes.io/service-proxy-name";

/// The fields of a Service that are used. Controllers write conditions that do not fit the published schema.
#[derive(Deserialize)]
struct UsedFields {
    #[serde(default)]
    metadata: ObjectMeta,
    spec: Option<v1::ServiceSpec>,
    status: Option<ServiceStatus>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ServiceStatus {
    load_balancer: Option<v1::LoadBalancerStatus>,
    conditions: Option<Vec<Value>>,
}

/// Parses cluster IPs, ports, selector, and the settings for other clusters.
pub(super) fn parse(
    value: &Value,
    name: ServiceName,
    options: &ParseOptions,
    is_in_file: bool,
) -> Result<Verdict, Refused> {
    let serves_outside = options.serves_outside;
    let object: UsedFields = metadata::typed(value)?;
    let labels = object.metadata.labels.unwrap_or_default();
    if is_of_another_proxy(&labels) {
        return Ok(Verdict::NotOurs);
    }
    let annotations: BTreeMap<_, _> = object.metadata.annotations.unwrap_or_default();
    let spec = object.spec.unwrap_or_default();
    let mut remarks = misspelt(value);
    let (exposure, unserved) = exposure::parse(&spec, object.status, &annotations, options);
    remarks.extend(unserved.into_iter().chain(unknown_words(&spec)));
    // A file does not show the address that a pool gives it.
    let lacks_address =
        value["status"]["loadBalancer"]["ingress"][0].is_null() && !(is_in_file && exposure.wants_balancer_ips());
    if serves_outside && spec.type_.as_deref() == Some("LoadBalancer") && lacks_address {
        let rule =
            "LoadBalancer has no address yet: it comes from a CiliumLoadBalancerIPPool, or the controller of its class";
        remarks.push(Remark { path: "spec.type".to_owned(), rule: rule.to_owned(), degrades: false });
    }
    let (sharing, odd) = Sharing::from_annotations(&annotations);
    if let Some(odd) = odd {
        let path = format!("metadata.annotations[{:?}]", Sharing::AFFINITY[0]);
        remarks.push(Remark {
            path,
            rule: format!("{odd:?} is none of local, remote, none: taken as none"),
            degrades: true,
        });
    }
    let balances_requests = options.gateway.as_ref().is_none_or(gateway::Options::balances_requests);
    let traits = traits(&spec, exposure, requests::parse(&annotations, balances_requests, &mut remarks));
    let prefers = Prefers::new(&traits.traffic_distribution, &annotations);
    let mut written = spec.cluster_ips.unwrap_or_default();
    if written.is_empty() {
        written.extend(spec.cluster_ip);
    }
    let none = written.iter().any(|ip| ip == "None");
    let headless = none || labels.contains_key("service.kubernetes.io/headless");
    let mut cluster_ips: Vec<IpAddr> = Vec::new();
    for ip in written.iter().filter(|ip| !ip.is_empty() && *ip != "None") {
        cluster_ips.push(ip.parse().map_err(|_| Refused::at("spec.clusterIPs", format!("{ip:?} is not an address")))?);
    }
    let ports = ports(spec.ports.unwrap_or_default(), &mut remarks)?;
    let selector = spec.selector.unwrap_or_default();
    for (key, value) in &selector {
        label::check(key, value).map_err(|rule| Refused::at(format!("spec.selector[{key:?}]"), rule))?;
    }
    let service = Service { name, cluster_ips, ports, selector, labels, headless, sharing, prefers, traits };
    Ok(Verdict::Taken(Box::new(Object::Service(Arc::new(service))), remarks))
}

pub(super) fn is_of_another_proxy(labels: &BTreeMap<String, String>) -> bool {
    labels.contains_key(OTHER_PROXY)
}

/// Parses the ports. If there are several, each needs a unique name, because backends are matched by it. The API server
/// would enforce this; without one, missing names are generated.
fn ports(written: Vec<v1::ServicePort>, remarks: &mut Vec<Remark>) -> Result<Vec<ServicePort>, Refused> {
    let mut ports: Vec<ServicePort> = Vec::with_capacity(written.len());
    let (mut numbers, mut names) = (BTreeSet::new(), BTreeSet::new());
    let are_many = written.len() > 1;
    for (index, port) in written.into_iter().enumerate() {
        let path = |field: &str| format!("spec.ports[{index}]{field}");
        let refused = |field: &str, rule: String| Refused::at(path(field), rule);
        let number =
            port_number(port.port).ok_or_else(|| refused(".port", format!("{} is not 1 to 65535", port.port)))?;
        let proto = port.protocol.as_deref().unwrap_or("TCP");
        let proto = proto.parse().map_err(|_| refused(".protocol", format!("{proto:?} is not TCP, UDP or SCTP")))?;
        let target = target(port.target_port, number).map_err(|rule| refused(".targetPort", rule))?;
        let mut remark = |field: &str, rule: String| remarks.push(Remark { path: path(field), rule, degrades: true });
        if !numbers.insert((number, proto)) {
            remark("", format!("port {number}/{proto} stands twice, and the first counts"));
            continue;
        }
        let mut name = port.name.unwrap_or_default();
        if are_many && (name.is_empty() || names.contains(&name)) {
            let made = format!("{proto}-{number}").to_lowercase();
            remark(".name", format!("each of several ports needs a name of its own: taken as {made}"));
            name = made;
        }
        names.insert(name.clone());
        ports.push(ServicePort { name, port: number, proto, target, app_protocol: port.app_protocol });
    }
    Ok(ports)
}

/// The port of the pods; by default that of the Service.
fn target(written: Option<IntOrString>, port: u16) -> Result<TargetPort, String> {
    let number = |number: i64| {
        let port = u16::try_from(number).ok().filter(|number| *number > 0);
        port.map(TargetPort::Number).ok_or_else(|| format!("{number} is not 1 to 65535"))
    };
    match written {
        None | Some(IntOrString::Int(0)) => Ok(TargetPort::Number(port)),
        Some(IntOrString::String(name)) if name.is_empty() => Ok(TargetPort::Number(port)),
        // A quoted number is still a number, because a name must have a letter.
        Some(IntOrString::String(text)) if text.bytes().all(|byte| byte.is_ascii_digit()) => {
            number(text.parse().unwrap_or(i64::MAX))
        }
        Some(IntOrString::Int(target)) => number(target.into()),
        Some(IntOrString::String(name)) => Ok(TargetPort::Name(name)),
    }
}

fn misspelt(value: &Value) -> Vec<Remark> {
    let mut remarks = metadata::misspelt::<v1::Service>(value);
    remarks.extend(unknown::<v1::ServiceSpec>(&value["spec"], "spec"));
    for (index, port) in value["spec"]["ports"].as_array().into_iter().flatten().enumerate() {
        remarks.extend(unknown::<v1::ServicePort>(port, &format!("spec.ports[{index}]")));
    }
    remarks
}

/// Remarks on values that an API server would refuse. They count as the default, which is the first of each list.
fn unknown_words(spec: &v1::ServiceSpec) -> impl Iterator<Item = Remark> {
    let fields: [(_, _, &[&str]); 4] = [
        ("type", &spec.type_, &["ClusterIP", "NodePort", "LoadBalancer", "ExternalName"]),
        ("sessionAffinity", &spec.session_affinity, &["None", "ClientIP"]),
        ("internalTrafficPolicy", &spec.internal_traffic_policy, &["Cluster", "Local"]),
        ("externalTrafficPolicy", &spec.external_traffic_policy, &["Cluster", "Local"]),
    ];
    fields.into_iter().filter_map(|(field, word, known)| {
        let word = word.as_deref().filter(|word| !word.is_empty() && !known.contains(word))?;
        let rule = format!("{word:?} is none of {}: taken as {}", known.join(", "), known[0]);
        Some(Remark { path: format!("spec.{field}"), rule, degrades: false })
    })
}

fn traits(spec: &v1::ServiceSpec, exposure: Exposure, requests: RequestBalancing) -> ServiceTraits {
    let timeout = || {
        let config = spec.session_affinity_config.as_ref()?.client_ip.as_ref()?;
        config.timeout_seconds.and_then(|secs| u32::try_from(secs).ok())
    };
    ServiceTraits {
        exposure,
        requests,
        is_external_name: spec.type_.as_deref() == Some("ExternalName"),
        client_ip_affinity: (spec.session_affinity.as_deref() == Some("ClientIP")).then(timeout),
        ip_families: spec.ip_families.clone().unwrap_or_default(),
        ip_family_policy: spec.ip_family_policy.clone().unwrap_or_default(),
        internal_traffic_policy: spec.internal_traffic_policy.clone().unwrap_or_default(),
        traffic_distribution: spec.traffic_distribution.clone().unwrap_or_default(),
    }
}

pub(super) fn port_number(number: i32) -> Option<u16> {
    u16::try_from(number).ok().filter(|number| *number > 0)
}

#[cfg(test)]
mod tests;
