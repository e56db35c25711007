//! Parses CiliumCIDRGroups.

use std::collections::BTreeSet;

use model::{Labels, Prefix};
use serde_json::Value;

use super::metadata;
use crate::Refused;
use crate::strict::PathValue;

/// Ranges that policies refer to by the group's name or labels.
#[derive(Debug, Clone, PartialEq)]
pub struct CidrGroup {
    /// The labels of the object.
    pub labels: Labels,
    /// Its ranges, each once.
    pub cidrs: Vec<Prefix>,
}

pub(super) fn parse(value: &Value) -> Result<CidrGroup, Refused> {
    let labels = metadata::labels(metadata::typed::<metadata::OnlyMetadata>(value)?.metadata.labels)?;
    let spec = PathValue::spec(value)?;
    let mut fields = spec.fields()?;
    let list = fields.take("externalCIDRs");
    fields.finish()?;
    let Some(list) = list else { return spec.refuse("externalCIDRs is required; [] is an empty group") };
    let cidrs = list.items()?.iter().map(PathValue::parse).collect::<Result<BTreeSet<_>, _>>()?.into_iter().collect();
    Ok(CidrGroup { labels: Labels::of_object(&labels), cidrs })
}
