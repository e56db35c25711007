//! Reads the annotations by which Cilium's users narrow down who reaches a Service.

use std::collections::BTreeMap;

use gateway::RANGES_POLICY;
use ipnet::IpNet;
use model::{Defaults, ExposedType, Exposure, NewDefault, Prefix, Requirement, Selector, SelectorKey};

use crate::{Refused, Remark, label};

const TYPE: &str = "service.cilium.io/type";
/// Nodes have it as a label.
const NODE: &str = "service.cilium.io/node";
const NODE_SELECTOR: &str = "service.cilium.io/node-selector";

const OLDER_DEFAULTS: &str = "with the defaults of this installation: `causeway defaults` says how to move on";

/// Returns what older defaults leave open.
pub(super) fn apply(
    exposure: &mut Exposure,
    annotations: &BTreeMap<String, String>,
    defaults: Defaults,
) -> Result<Vec<Remark>, Refused> {
    if denies_listed(annotations)? && !exposure.source_ranges.is_empty() {
        exposure.source_ranges = all_except(&exposure.source_ranges);
    }
    if !defaults.have(NewDefault::AskedRestrictions) {
        return Ok(left_open(exposure, annotations));
    }
    exposure.guards_external_ips = true;
    exposure.only_type = annotations.get(TYPE).map(|text| exposed_type(text)).transpose()?;
    exposure.only_nodes = nodes(annotations)?;
    Ok(Vec::new())
}

fn left_open(exposure: &Exposure, annotations: &BTreeMap<String, String>) -> Vec<Remark> {
    let notice = |path, what| Remark { path, rule: format!("{what} {OLDER_DEFAULTS}"), degrades: false };
    let unread = [TYPE, NODE, NODE_SELECTOR].into_iter().filter(|key| annotations.contains_key(*key));
    let mut remarks: Vec<Remark> = unread.map(|key| notice(path(key), "it restricts NOTHING")).collect();
    if !exposure.source_ranges.is_empty() && !exposure.external_ips.is_empty() {
        remarks.push(notice("spec.externalIPs".to_owned(), "loadBalancerSourceRanges does NOT guard them"));
    }
    remarks
}

fn path(key: &str) -> String {
    format!("metadata.annotations[{key:?}]")
}

fn denies_listed(annotations: &BTreeMap<String, String>) -> Result<bool, Refused> {
    match annotations.get(RANGES_POLICY).map(|text| text.to_lowercase()).as_deref() {
        None | Some("allow") => Ok(false),
        Some("deny") => Ok(true),
        Some(other) => Err(Refused::at(path(RANGES_POLICY), format!("{other:?} is neither allow nor deny"))),
    }
}

fn exposed_type(text: &str) -> Result<ExposedType, Refused> {
    match text {
        "ClusterIP" => Ok(ExposedType::ClusterIp),
        "NodePort" => Ok(ExposedType::NodePort),
        "LoadBalancer" => Ok(ExposedType::LoadBalancer),
        _ => Err(Refused::at(path(TYPE), format!("{text:?} is none of ClusterIP, NodePort, LoadBalancer"))),
    }
}

fn nodes(annotations: &BTreeMap<String, String>) -> Result<Option<Selector>, Refused> {
    if let Some(text) = annotations.get(NODE_SELECTOR) {
        return label::selector(text).map(Some).map_err(|rule| Refused::at(path(NODE_SELECTOR), rule));
    }
    let has_label = |value: &String| Selector::try_new([Requirement::is(SelectorKey::any(NODE), value)]);
    annotations.get(NODE).map(has_label).transpose().map_err(|error| Refused::at(path(NODE), error.to_string()))
}

/// The ranges of both families that have none of the `denied` addresses. It is never empty, which would admit all.
fn all_except(denied: &[Prefix]) -> Vec<Prefix> {
    let nets: Vec<IpNet> = denied.iter().map(|range| IpNet::new_assert(range.addr(), range.bits())).collect();
    let mut denied = IpNet::aggregate(&nets);
    denied.sort();
    let mut admitted = Vec::new();
    let mut open = vec![IpNet::V6(Default::default()), IpNet::V4(Default::default())];
    while let Some(range) = open.pop() {
        let first_inside = denied.get(denied.partition_point(|net| *net < range)).filter(|net| range.contains(*net));
        match first_inside {
            None => admitted.extend(Prefix::try_new(range.network(), range.prefix_len())),
            Some(net) if *net == range => {}
            Some(_) => open.extend(range.subnets(range.prefix_len() + 1).into_iter().flatten()),
        }
    }
    if admitted.is_empty() {
        // No client has this address.
        admitted.push(Prefix::host([0, 0, 0, 0].into()));
    }
    admitted.sort();
    admitted
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr};

    use super::*;

    fn applied(pairs: &[(&str, &str)], defaults: Defaults) -> Result<(Exposure, Vec<Remark>), Refused> {
        let annotations = pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        let mut exposure = Exposure {
            source_ranges: vec!["128.0.0.0/1".parse().unwrap()],
            external_ips: vec![[192, 0, 2, 1].into()],
            ..Exposure::default()
        };
        let remarks = apply(&mut exposure, &annotations, defaults)?;
        Ok((exposure, remarks))
    }

    #[test]
    fn older_defaults_get_the_list_of_denied_clients_and_are_told_of_the_rest() {
        let asked = [(RANGES_POLICY, "Deny"), (TYPE, "LoadBalancer"), (NODE, "edge")];
        let (exposure, remarks) = applied(&asked, Defaults::V0_3).unwrap();
        assert_eq!(exposure.source_ranges, ["0.0.0.0/1".parse().unwrap(), "::/0".parse().unwrap()]);
        assert_eq!((exposure.only_type, exposure.only_nodes, exposure.guards_external_ips), (None, None, false));
        assert_eq!(remarks.len(), 3);
    }

    #[test]
    fn a_misspelt_restriction_is_no_permission() {
        for pair in [(RANGES_POLICY, "denied"), (TYPE, "loadbalancer"), (NODE_SELECTOR, "role in edge")] {
            assert!(applied(&[pair], Defaults::NEWEST).is_err(), "{pair:?}");
        }
        assert_eq!(all_except(&["0.0.0.0/0".parse().unwrap(), "::/0".parse().unwrap()]).len(), 1);
    }

    proptest::proptest! {
        #![proptest_config(proptest::test_runner::Config { rng_seed: proptest::test_runner::RngSeed::Fixed(70), failure_persistence: None, ..Default::default() })]

        #[test]
        fn an_address_is_admitted_unless_it_is_denied(denied in proptest::collection::vec((0..=255_u8, 24..=32_u8), 1..8)) {
            let address = |last| IpAddr::from(Ipv4Addr::new(192, 0, 2, last));
            let range = |(last, bits)| IpNet::new_assert(address(last), bits).trunc().to_string().parse::<Prefix>().unwrap();
            let denied: Vec<Prefix> = denied.into_iter().map(range).collect();
            let admitted = all_except(&denied);
            for ip in (0..=255).map(address).chain(["9.9.9.9".parse().unwrap(), "2001:db8::1".parse().unwrap()]) {
                let is_in = |ranges: &[Prefix]| ranges.iter().any(|range| range.contains(ip));
                assert_ne!(is_in(&admitted), is_in(&denied), "{ip}");
            }
        }
    }
}
