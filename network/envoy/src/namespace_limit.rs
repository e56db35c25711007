//! Finds the EnvoyConfigs that a namespace has no room for.

use std::collections::BTreeMap;

use model::{EnvoyConfig, EnvoyConfigName};
use tables::NamespaceLimit;

use crate::configs::Configs;

/// Closes the objects beyond the limit, and returns why. Those that are served go first, so a new one takes nothing from them.
pub(crate) fn apply(
    limit: NamespaceLimit,
    configs: &mut Configs,
    is_served: impl Fn(&EnvoyConfig) -> bool,
) -> Vec<(EnvoyConfigName, String)> {
    let mut in_order: Vec<_> = configs.by_name.values().filter(|config| !config.tenant.is_empty()).collect();
    in_order.sort_by_key(|config| !is_served(config));
    let mut room: BTreeMap<&str, usize> = BTreeMap::new();
    let mut beyond = Vec::new();
    for config in in_order {
        let left = room.entry(&config.tenant).or_insert(limit.bytes());
        match left.checked_sub(config.tenants_memory) {
            Some(rest) => *left = rest,
            None => beyond.push(config.name.clone()),
        }
    }
    if limit.is_enforced {
        configs.closed = beyond.iter().filter_map(|name| configs.by_name.remove(name)).collect();
    }
    let result = if limit.is_enforced { "it is not served" } else { "newer defaults will not serve it" };
    let why = format!(
        "{result}, because its namespace would take more than {} MiB of Envoy: use fewer listeners and clusters, or raise \
         --envoy-namespace-limit",
        limit.mebibytes
    );
    beyond.into_iter().map(|name| (name, why.clone())).collect()
}
