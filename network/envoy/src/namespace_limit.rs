//! What the objects of one namespace may take of the node's Envoy, which serves all namespaces.

use std::collections::BTreeMap;

use model::{EnvoyConfig, EnvoyConfigName};

use crate::configs::Configs;

#[derive(Debug, Clone, Copy)]
pub struct NamespaceLimit {
    /// 0 for none.
    pub mebibytes: usize,
    /// Otherwise it is only reported.
    pub is_enforced: bool,
}

impl NamespaceLimit {
    pub const DEFAULT_MEBIBYTES: usize = 128;

    /// Closes the objects beyond the limit, and returns why. Those that are served go first, so a new one takes nothing from them.
    pub(crate) fn apply(
        self,
        configs: &mut Configs,
        is_served: impl Fn(&EnvoyConfig) -> bool,
    ) -> Vec<(EnvoyConfigName, String)> {
        let Self { mebibytes, is_enforced } = self;
        let mut in_order: Vec<_> =
            configs.by_name.values().filter(|config| mebibytes > 0 && !config.tenant.is_empty()).collect();
        in_order.sort_by_key(|config| !is_served(config));
        let mut room: BTreeMap<&str, usize> = BTreeMap::new();
        let mut beyond = Vec::new();
        for config in in_order {
            let left = room.entry(&config.tenant).or_insert(mebibytes.saturating_mul(1 << 20));
            match left.checked_sub(config.memory) {
                Some(rest) => *left = rest,
                None => beyond.push(config.name.clone()),
            }
        }
        if is_enforced {
            configs.closed = beyond.iter().filter_map(|name| configs.by_name.remove(name)).collect();
        }
        let result = if is_enforced { "it is not served" } else { "newer defaults will not serve it" };
        let why = format!(
            "{result}, because its namespace would take more than {mebibytes} MiB of Envoy: use fewer listeners and clusters, or \
             raise --envoy-namespace-limit"
        );
        beyond.into_iter().map(|name| (name, why.clone())).collect()
    }
}
