//! Reads the file of Kubernetes' ip-masq-agent: the destinations that pods reach with their own addresses.

use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use model::Prefix;
use serde::{Deserialize, de::IgnoredAny};

/// As much as a ConfigMap holds.
const MAX_BYTES: u64 = 1 << 20;

/// What is not masqueraded when the file is missing or empty: the private and reserved ranges of IPv4.
const DEFAULT: &str = "nonMasqueradeCIDRs: [10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16, 100.64.0.0/10, 192.0.0.0/24, \
    192.0.2.0/24, 192.88.99.0/24, 198.18.0.0/15, 198.51.100.0/24, 203.0.113.0/24, 240.0.0.0/4]";

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct File {
    #[serde(rename = "nonMasqueradeCIDRs")]
    ranges: Option<Vec<String>>,
    #[serde(rename = "masqLinkLocal")]
    masquerades_link_local: bool,
    /// IPv6 never forwards to link-local addresses.
    #[serde(rename = "masqLinkLocalIPv6")]
    _masquerades_link_local_ipv6: IgnoredAny,
    #[serde(rename = "resyncInterval")]
    _interval: IgnoredAny,
    #[serde(rename = "cidrLimit")]
    _limit: IgnoredAny,
}

pub(super) fn read(path: &Path) -> Result<Vec<Prefix>> {
    let read = || match std::fs::metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => parse(""),
        found => {
            let found = found?;
            ensure!(found.is_file() && found.len() <= MAX_BYTES, "it must be a file of at most 1 MiB");
            parse(&runtime::read_text(path)?)
        }
    };
    read().with_context(|| path.display().to_string())
}

fn parse(text: &str) -> Result<Vec<Prefix>> {
    let is_empty = text.lines().map(str::trim).all(|line| line.is_empty() || line.starts_with('#'));
    let file: File = runtime::yaml::from_str(if is_empty { DEFAULT } else { text })?;
    let link_local = (!file.masquerades_link_local).then(|| "169.254.0.0/16".to_owned());
    let range = |text: String| {
        text.trim().parse().ok().with_context(|| format!("nonMasqueradeCIDRs: {text:?} is no range like 10.0.0.0/8"))
    };
    file.ranges.into_iter().flatten().chain(link_local).map(range).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(text: &str) -> String {
        let join = |ranges: Vec<Prefix>| ranges.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
        parse(text).map_or_else(|error| format!("{error:#}"), join)
    }

    #[test]
    fn yaml_and_json_are_read_and_an_empty_file_means_private_ranges() {
        assert_eq!(shown("nonMasqueradeCIDRs:\n- 10.0.0.0/8\nresyncInterval: 60s\n"), "10.0.0.0/8 169.254.0.0/16");
        assert_eq!(shown(r#"{"nonMasqueradeCIDRs": ["fd00::/8"], "masqLinkLocal": true}"#), "fd00::/8");
        assert_eq!(shown("nonMasqueradeCIDRs:\n"), "169.254.0.0/16");
        assert!(shown("# nothing\n").contains("192.168.0.0/16"));
    }

    #[test]
    fn mistakes_are_named() {
        assert!(shown("nonMasqueradeCidrs: []").contains("nonMasqueradeCidrs"));
        assert!(shown("nonMasqueradeCIDRs: [10.0.0.0/33]").contains("\"10.0.0.0/33\" is no range"));
    }
}
