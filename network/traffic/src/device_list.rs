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

/// Returns whether the list matches a device. The first part that fits its name decides. A list of exclusions alone
/// matches every other device except `lo`.
pub(crate) fn means(list: &str, device: &str) -> bool {
    let parts: Vec<&str> = list.split(',').filter(|part| !part.is_empty()).collect();
    for part in &parts {
        let (wanted, pattern) = part.strip_prefix('!').map_or((true, *part), |pattern| (false, pattern));
        let fits = pattern.strip_suffix('+').map_or(pattern == device, |start| device.starts_with(start));
        if fits {
            return wanted;
        }
    }
    device != "lo" && parts.iter().all(|part| part.starts_with('!'))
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
