//! Parses `--devices`: names or Cilium's patterns. `eth+` matches names that begin with `eth`; `!eth1` excludes eth1.

/// Returns whether the list is more than a single name.
pub fn is_pattern(list: &str) -> bool {
    list.contains([',', '+', '!'])
}

/// Returns the device to use: the preferred one if the list matches it, else the first that matches.
pub fn choose<'a>(list: &str, devices: &[&'a str], preferred: Option<&str>) -> Option<&'a str> {
    let mut meant = devices.iter().copied().filter(|device| means(list, device));
    let first = meant.next()?;
    std::iter::once(first).chain(meant).find(|device| Some(*device) == preferred).or(Some(first))
}

/// What a list says about a device.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    Named,
    Excluded,
    /// The list has only exclusions, and none of this device.
    Default,
    /// The list names other devices.
    NotNamed,
}

/// The first part that fits the device's name decides.
pub(crate) fn verdict(list: &str, device: &str) -> Verdict {
    let parts: Vec<&str> = list.split(',').filter(|part| !part.is_empty()).collect();
    for part in &parts {
        let (verdict, pattern) =
            part.strip_prefix('!').map_or((Verdict::Named, *part), |rest| (Verdict::Excluded, rest));
        if pattern.strip_suffix('+').map_or(pattern == device, |start| device.starts_with(start)) {
            return verdict;
        }
    }
    if parts.iter().all(|part| part.starts_with('!')) { Verdict::Default } else { Verdict::NotNamed }
}

fn means(list: &str, device: &str) -> bool {
    device != "lo" && matches!(verdict(list, device), Verdict::Named | Verdict::Default)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_device_of_the_default_route_goes_before_the_first() {
        let devices = ["lo", "eth0", "eth1", "wlan0"];
        for (list, preferred, expected) in [
            ("eth0,eth1", Some("eth1"), Some("eth1")),
            ("eth0,eth1", Some("wlan0"), Some("eth0")),
            ("eth+", None, Some("eth0")),
            ("!eth0,eth+", None, Some("eth1")),
            ("!eth0", None, Some("eth1")),
            ("bond+", Some("eth0"), None),
        ] {
            assert_eq!(choose(list, &devices, preferred), expected, "{list}");
        }
        assert!(!is_pattern("eth0") && is_pattern("eth+"));
    }
}
