//! Parses Cilium's annotations of an Ingress.

use std::collections::BTreeMap;
use std::time::Duration;

use gateway::SOURCE_RANGES;
use model::{IngressSettings, NewDefault};

use crate::{ParseOptions, Refused, Remark};

/// The second is the older one.
const PREFIXES: [&str; 2] = ["ingress.cilium.io/", "io.cilium.ingress/"];
/// Envoy refuses routes with a time that it cannot count.
const MAX_TIMEOUT: Duration = Duration::from_hours(365 * 24);
const NGINX: [&str; 2] = ["nginx.ingress.kubernetes.io/", "ingress.kubernetes.io/"];
/// Those that keep clients out.
const NGINX_GUARDS: [&str; 6] = [
    "auth-url",
    "auth-type",
    "auth-tls-secret",
    "whitelist-source-range",
    "allowlist-source-range",
    "denylist-source-range",
];
/// Names those of them without which the Ingress may be served.
const WAIVE: &str = "causeway/waive";
/// Its name for [`SOURCE_RANGES`].
const RANGES: &str = "load-balancer-source-ranges";

pub(super) fn parse(
    all: &BTreeMap<String, String>,
    options: &ParseOptions,
    remarks: &mut Vec<Remark>,
) -> Result<IngressSettings, Refused> {
    let mut settings = IngressSettings::default();
    let path = |key: &str| format!("metadata.annotations[{key:?}]");
    let mut remark =
        |key: &str, rule: &str| remarks.push(Remark { path: path(key), rule: rule.to_owned(), degrades: false });
    let guard = guard(all);
    let closes = options.defaults.have(NewDefault::AskedRestrictions);
    if let Some((key, name)) = guard.filter(|_| closes) {
        settings.is_closed = true;
        let rule = format!(
            "Causeway lacks this, so all requests get 403. To serve EVERYBODY, add the annotation `{WAIVE}: {name}`"
        );
        remark(key, &rule);
    } else if let Some(key) = guard.map(|(key, _)| key).or_else(|| all.keys().find(|key| key.starts_with(NGINX[0]))) {
        remark(key, "the annotations of ingress-nginx have no effect, also those that restrict access");
    }
    let ours = PREFIXES
        .iter()
        .rev()
        .flat_map(|prefix| all.iter().filter_map(move |(key, value)| Some((key, key.strip_prefix(prefix)?, value))));
    for (key, name, value) in ours {
        let refused = |expected: &str| Refused::at(path(key), format!("{value:?} is not {expected}"));
        let either = |no: &str, yes: &str| match value {
            _ if value == no || value == yes => Ok(value == yes),
            _ => Err(refused(&format!("{no} or {yes}"))),
        };
        let switch = || either("disabled", "enabled").or_else(|refused| value.to_lowercase().parse().or(Err(refused)));
        let port = || value.parse().ok().filter(|port| *port != 0).ok_or_else(|| refused("a port"));
        match name {
            "loadbalancer-mode" => settings.is_shared = Some(either("dedicated", "shared")?),
            "loadbalancer-class" => settings.balancer_class = Some(value.clone()),
            "service-type" => settings.is_node_port = either("LoadBalancer", "NodePort")?,
            "service-external-traffic-policy" => settings.is_local = either("Cluster", "Local")?,
            "insecure-node-port" => settings.node_ports[0] = Some(port()?),
            "secure-node-port" => settings.node_ports[1] = Some(port()?),
            "host-listener-port" => settings.host_port = Some(port()?),
            "tls-passthrough" => settings.is_passthrough = switch()?,
            "force-https" => settings.forces_https = Some(switch()?),
            "request-timeout" => {
                settings.timeout = Some(
                    runtime::duration(value)
                        .filter(|time| *time <= MAX_TIMEOUT)
                        .ok_or_else(|| refused("a time such as 30s, of up to a year"))?,
                )
            }
            _ => remark(key, "it has no effect: docs/ingress.md lists the annotations that have"),
        }
    }
    let has_ranges = all.get(SOURCE_RANGES).is_some_and(|list| !list.trim().is_empty());
    let are_lost = options.gateway.as_ref().is_some_and(|gateway| !gateway.applies_source_ranges(&settings));
    if has_ranges && are_lost && !is_waived(all, RANGES) {
        settings.is_closed |= closes;
        let result = if closes { "all requests get 403" } else { "it restricts NOTHING" };
        let rule = format!(
            "only a dedicated load balancer that gets this annotation applies it, so {result}. To serve EVERYBODY, add the \
             annotation `{WAIVE}: {RANGES}`"
        );
        remark(SOURCE_RANGES, &rule);
    }
    Ok(settings)
}

fn is_waived(all: &BTreeMap<String, String>, name: &str) -> bool {
    all.get(WAIVE).is_some_and(|names| names.split(',').any(|waived| waived.trim() == name))
}

/// The key and the name of the first annotation that keeps clients out, and is not waived.
pub(super) fn guard(all: &BTreeMap<String, String>) -> Option<(&String, &str)> {
    all.iter().find_map(|(key, value)| Some((key, guard_in(key, value).filter(|name| !is_waived(all, name))?)))
}

/// The name of an annotation, if it keeps clients out.
fn guard_in<'a>(key: &'a str, value: &str) -> Option<&'a str> {
    let name = NGINX.iter().find_map(|prefix| key.strip_prefix(prefix))?;
    let has_directive = name.ends_with("-snippet") && super::snippet::may_deny(value);
    (has_directive || NGINX_GUARDS.contains(&name)).then_some(name)
}
