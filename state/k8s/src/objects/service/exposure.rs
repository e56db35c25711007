//! Parses how a Service is reached from outside, and says when it cannot be.

use std::collections::BTreeMap;
use std::net::IpAddr;

use k8s_openapi::api::core::v1::ServiceSpec;
use model::{Exposure, PortProto};

use super::{ServiceStatus, balancer, restrictions};
use crate::{ParseOptions, Refused, Remark};

/// The annotation that preceded `spec.loadBalancerSourceRanges`.
const NOT_SERVED: &str = "has no effect without the agent's option kube-proxy-replacement";

/// A mistake closes the Service to the outside, but leaves it its cluster IP.
pub(super) fn parse(
    spec: &ServiceSpec,
    status: Option<ServiceStatus>,
    annotations: &BTreeMap<String, String>,
    options: &ParseOptions,
) -> (Exposure, Vec<Remark>) {
    let is_served = options.serves_outside;
    let notice = |path: &str, rule: String| Remark { path: path.to_owned(), rule, degrades: false };
    let restricted = read(spec, status.as_ref(), annotations).and_then(|mut exposure| {
        let left_open = restrictions::apply(&mut exposure, annotations, options.defaults)?;
        Ok((exposure, left_open))
    });
    let (mut exposure, mut remarks) = match restricted {
        Ok(restricted) => restricted,
        Err(Refused { path, rule, .. }) => {
            return (Exposure::default(), vec![notice(&path, format!("{rule}: only the cluster IP is served"))]);
        }
    };
    let wishes = [
        balancer::request(spec, status.as_ref(), annotations).map(|request| exposure.balancer = request),
        balancer::word(annotations, balancer::ALGORITHM).map(|word| exposure.algorithm = word),
        balancer::word(annotations, balancer::MODE).map(|word| exposure.mode = word),
    ];
    remarks.extend(wishes.into_iter().filter_map(Result::err).map(|Refused { path, rule }| notice(&path, rule)));
    match spec.type_.as_deref() {
        Some(kind @ ("NodePort" | "LoadBalancer")) if !is_served => {
            remarks.push(notice("spec.type", format!("{kind} {NOT_SERVED}")))
        }
        Some("NodePort" | "LoadBalancer") => {}
        _ if spec.ports.iter().flatten().any(|port| port.node_port.unwrap_or(0) != 0) => {
            remarks.push(notice("spec.type", "a nodePort needs the type NodePort or LoadBalancer".to_owned()));
        }
        _ => {}
    }
    if !is_served && !exposure.external_ips.is_empty() {
        remarks.push(notice("spec.externalIPs", format!("it {NOT_SERVED}")));
    }
    (exposure, remarks)
}

fn read(
    spec: &ServiceSpec,
    status: Option<&ServiceStatus>,
    annotations: &BTreeMap<String, String>,
) -> Result<Exposure, Refused> {
    let mut exposure = Exposure {
        external_ips: addresses("spec.externalIPs", spec.external_ips.iter().flatten())?,
        is_local: spec.external_traffic_policy.as_deref() == Some("Local"),
        ..Exposure::default()
    };
    let kind = spec.type_.as_deref().unwrap_or_default();
    if ["NodePort", "LoadBalancer"].contains(&kind) {
        exposure.wants_node_ports = kind == "NodePort" || spec.allocate_load_balancer_node_ports != Some(false);
        for (index, written) in spec.ports.iter().flatten().enumerate() {
            let node_port = port(&format!("spec.ports[{index}].nodePort"), written.node_port)?;
            let proto = written.protocol.as_deref().unwrap_or("TCP").parse();
            if let (Some(node_port), Ok(number), Ok(proto)) = (node_port, written.port.try_into(), proto) {
                exposure.node_ports.entry(PortProto::new(number, proto)).or_insert(node_port);
            }
        }
    }
    if kind == "LoadBalancer" {
        let balancers = status.and_then(|status| status.load_balancer.as_ref()?.ingress.as_ref()).into_iter().flatten();
        // A proxy may do more than forward, so clients in the cluster must go through it too.
        let ips = balancers.filter(|it| it.ip_mode.as_deref() != Some("Proxy")).filter_map(|it| it.ip.as_ref());
        exposure.load_balancer_ips = addresses("status.loadBalancer.ingress", ips.filter(|ip| !ip.is_empty()))?;
        exposure.health_check_port =
            port("spec.healthCheckNodePort", spec.health_check_node_port)?.filter(|_| exposure.is_local);
        exposure.wants_health_check_port = exposure.is_local && exposure.health_check_port.is_none();
        exposure.class.clone_from(&spec.load_balancer_class);
        let mut ranges: Vec<&str> = spec.load_balancer_source_ranges.iter().flatten().map(String::as_str).collect();
        if ranges.is_empty() {
            ranges.extend(
                annotations.get(gateway::SOURCE_RANGES).into_iter().flat_map(|list| list.trim().split_terminator(',')),
            );
        }
        for range in ranges {
            let refused =
                |_| Refused::at("spec.loadBalancerSourceRanges", format!("{range:?} is no range like 192.0.2.0/24"));
            exposure.source_ranges.push(range.trim().parse().map_err(refused)?);
        }
    }
    Ok(exposure)
}

fn port(path: &str, number: Option<i32>) -> Result<Option<u16>, Refused> {
    let convert = |number: i32| number.try_into().map_err(|_| Refused::at(path, format!("{number} is not 1 to 65535")));
    number.filter(|number| *number != 0).map(convert).transpose()
}

fn addresses<'a>(path: &str, texts: impl Iterator<Item = &'a String>) -> Result<Vec<IpAddr>, Refused> {
    let is_link_local = |ip: &IpAddr| match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    };
    let is_routed = |ip: &IpAddr| !(ip.is_unspecified() || ip.is_loopback() || ip.is_multicast() || is_link_local(ip));
    let refused = |text| Refused::at(path, format!("{text:?} is no address that other hosts can reach"));
    texts.map(|text| text.parse().ok().filter(is_routed).ok_or_else(|| refused(text))).collect()
}
