//! Parses what a Service asks of address pools and of the nodes that balance it.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::str::FromStr;

use k8s_openapi::api::core::v1::ServiceSpec;
use model::{AnnouncementPolicy, BalancerRequest};

use super::ServiceStatus;
use crate::Refused;

const IPS: [&str; 2] = ["lbipam.cilium.io/ips", "io.cilium/lb-ipam-ips"];
const SHARING_KEY: [&str; 2] = ["lbipam.cilium.io/sharing-key", "io.cilium/lb-ipam-sharing-key"];
const SHARES_WITH: [&str; 2] =
    ["lbipam.cilium.io/sharing-cross-namespace", "io.cilium/lb-ipam-sharing-cross-namespace"];
pub(super) const ALGORITHM: &str = "service.cilium.io/lb-algorithm";
pub(super) const MODE: &str = "service.cilium.io/forwarding-mode";
/// Pools serve these classes, and Services without one.
const CLASSES: [&str; 2] = [AnnouncementPolicy::CLASS, model::bgp::CLASS];

/// `None` if the Service needs no load balancer, or one of another class.
pub(super) fn request(
    spec: &ServiceSpec,
    status: Option<&ServiceStatus>,
    annotations: &BTreeMap<String, String>,
) -> Result<Option<BalancerRequest>, Refused> {
    let is_foreign = spec.load_balancer_class.as_deref().is_some_and(|class| !CLASSES.contains(&class));
    if spec.type_.as_deref() != Some("LoadBalancer") || is_foreign {
        return Ok(None);
    }
    let get = |keys: [&str; 2]| keys.iter().find_map(|key| annotations.get(*key)).filter(|text| !text.is_empty());
    let list = |keys| get(keys).into_iter().flat_map(|text| text.split(',')).map(str::trim);
    let in_spec = spec.load_balancer_ip.as_deref().map(|text| ("spec.loadBalancerIP".to_owned(), text));
    let mut ips = Vec::new();
    for (path, text) in list(IPS).map(|text| (path(IPS[0]), text)).chain(in_spec).filter(|(_, text)| !text.is_empty()) {
        let refused =
            |_| Refused::at(path, format!("{text:?} is not an address, so the Service gets none from a pool"));
        ips.push(text.parse::<IpAddr>().map_err(refused)?.to_canonical());
    }
    let mut conditions = status.into_iter().flat_map(|status| status.conditions.iter().flatten());
    let ours = conditions.find(|it| it["type"] == BalancerRequest::CONDITION);
    Ok(Some(BalancerRequest {
        ips,
        sharing_key: get(SHARING_KEY).cloned(),
        shares_with: list(SHARES_WITH).map(str::to_owned).collect(),
        has_ingress: status.and_then(|status| status.load_balancer.as_ref()?.ingress.as_ref()?.first()).is_some(),
        reported: ours.map(|it| it["message"].as_str().unwrap_or_default().to_owned()),
    }))
}

/// An annotation with one of a few words.
pub(super) fn word<T: FromStr<Err = &'static str>>(
    annotations: &BTreeMap<String, String>,
    key: &str,
) -> Result<Option<T>, Refused> {
    let parse =
        |text: &String| text.parse().map_err(|rule| Refused::at(path(key), format!("{text:?} has no effect: {rule}")));
    annotations.get(key).map(parse).transpose()
}

fn path(annotation: &str) -> String {
    format!("metadata.annotations[{annotation:?}]")
}
