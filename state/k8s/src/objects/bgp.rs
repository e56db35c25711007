//! Parses the kinds for BGP.

mod advertisement;
mod instances;
mod peer_config;

use std::sync::Arc;

use model::Labels;
use model::bgp::{ADVERTISEMENT, CLUSTER_CONFIG, ClusterConfig, NODE_CONFIG, PEER_CONFIG, Spec};
use serde_json::Value;

use super::metadata::{self, OnlyMetadata};
use super::policy::selector;
use crate::strict::{Fields, PathValue};
use crate::{Refused, Remark};

pub(super) fn parse(kind: &str, value: &Value) -> Result<(Spec, Vec<Remark>), Refused> {
    let mut remarks = Vec::new();
    let spec = PathValue::spec(value)?.object(|spec| match kind {
        CLUSTER_CONFIG => {
            let nodes = selector::plain(spec.take("nodeSelector"))?;
            Ok(Spec::Cluster(ClusterConfig { nodes, instances: instances::parse(spec, false)? }))
        }
        NODE_CONFIG => instances::parse(spec, true).map(Spec::Node),
        PEER_CONFIG => peer_config::parse(spec).map(|config| Spec::Peer(Arc::new(config))),
        ADVERTISEMENT => {
            let labels = metadata::labels(metadata::typed::<OnlyMetadata>(value)?.metadata.labels)?;
            let entries = limited(spec, "advertisements", 256, |at| advertisement::parse(at, &mut remarks))?;
            Ok(Spec::Advertisements(Labels::of_object(&labels), entries.into_iter().flatten().collect()))
        }
        _ => instances::parse_overrides(spec).map(Spec::Override),
    })?;
    Ok((spec, remarks))
}

/// Takes a list with at most `limit` items.
fn limited<'a, T>(
    fields: &mut Fields<'a>,
    name: &'static str,
    limit: usize,
    item: impl FnMut(&PathValue<'a>) -> Result<T, Refused>,
) -> Result<Vec<T>, Refused> {
    let Some(list) = fields.take(name) else { return Ok(Vec::new()) };
    if list.value.as_array().is_some_and(|items| items.len() > limit) {
        return list.refuse(format!("more than {limit} entries"));
    }
    list.items()?.iter().map(item).collect()
}

fn device_name(at: &PathValue<'_>, name: &str) -> Result<String, Refused> {
    match (1..=15).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'/') {
        true => Ok(name.to_owned()),
        false => at.refuse(format!("no device can be named {name:?}: a name has 1 to 15 letters, and no space")),
    }
}

fn family(at: &PathValue<'_>) -> Result<model::IpFamily, Refused> {
    match at.text()? {
        "ipv4" => Ok(model::IpFamily::Ipv4),
        "ipv6" => Ok(model::IpFamily::Ipv6),
        other => at.refuse(format!("{other:?} is neither ipv4 nor ipv6")),
    }
}

#[cfg(test)]
mod tests;
