//! Formats the results of ADD and VERSION.

use api::Dns;
use serde_json::{Value, json};

/// The supported versions of the CNI specification.
pub(crate) const SUPPORTED: [&str; 5] = ["0.3.0", "0.3.1", "0.4.0", "1.0.0", "1.1.0"];
/// The newest supported version.
pub(crate) const NEWEST: &str = "1.1.0";

/// The result of ADD.
pub(crate) struct Added<'a> {
    pub(crate) version: &'a str,
    pub(crate) host_ifname: &'a str,
    pub(crate) host_mac: String,
    pub(crate) ifname: &'a str,
    pub(crate) mac: String,
    pub(crate) netns: &'a str,
    /// MTU of the interface.
    pub(crate) mtu: u32,
    /// MTU of its routes: the largest packet that fits through the tunnel.
    pub(crate) route_mtu: u32,
    /// Pairs of an address with prefix length and its gateway.
    pub(crate) ips: Vec<(String, String)>,
    /// The agent as name server, with the pod's namespace.
    pub(crate) dns: Option<(&'a Dns, &'a str)>,
}

/// Returns the result of VERSION, in the format of the version that the runtime asked with, if supported.
pub(crate) fn versions(asked: &str) -> String {
    let version = if SUPPORTED.contains(&asked) { asked } else { NEWEST };
    json!({"cniVersion": version, "supportedVersions": SUPPORTED}).to_string()
}

impl Added<'_> {
    pub(crate) fn to_json(&self) -> String {
        let newest = self.version == NEWEST;
        let ip = |(address, gateway): &(String, String)| {
            let mut ip = json!({"address": address, "gateway": gateway, "interface": 1});
            if !self.version.starts_with("1.") {
                ip["version"] = Value::from(if address.contains(':') { "6" } else { "4" });
            }
            ip
        };
        let route = |(address, gateway): &(String, String)| {
            let all = if address.contains(':') { "::/0" } else { "0.0.0.0/0" };
            let mut route = json!({"dst": all, "gw": gateway});
            if newest {
                route["mtu"] = Value::from(self.route_mtu);
            }
            route
        };
        let outside = json!({"name": self.host_ifname, "mac": self.host_mac});
        let inside = json!({"name": self.ifname, "mac": self.mac, "sandbox": self.netns});
        let mut interfaces = [outside, inside];
        if newest {
            interfaces.iter_mut().for_each(|interface| interface["mtu"] = Value::from(self.mtu));
        }
        let dns = |(dns, namespace): (&Dns, &str)| json!({"nameservers": [dns.nameserver], "search": dns.search_in(namespace), "options": [Dns::OPTION]});
        json!({
            "cniVersion": self.version,
            "interfaces": interfaces,
            "ips": self.ips.iter().map(ip).collect::<Vec<_>>(),
            "routes": self.ips.iter().map(route).collect::<Vec<_>>(),
            "dns": self.dns.map_or_else(|| json!({}), dns),
        })
        .to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn added(version: &str) -> Value {
        let ips = vec![("10.1.0.9/32".to_owned(), "10.1.0.1".to_owned()), ("fd01::9/128".into(), "fd01::1".into())];
        let (host_mac, mac) = ("02:00:00:00:00:01".to_owned(), "02:00:00:00:00:02".to_owned());
        let (host_ifname, ifname, netns) = ("lxc0", "eth0", "/run/netns/p");
        let added =
            Added { version, host_ifname, host_mac, ifname, mac, netns, mtu: 1500, route_mtu: 1450, ips, dns: None };
        serde_json::from_str(&added.to_json()).unwrap()
    }

    #[test]
    fn the_result_has_the_form_of_the_version_that_was_asked_for() {
        for version in SUPPORTED {
            let result = added(version);
            assert_eq!(result["cniVersion"], version);
            let is_old = version.starts_with("0.");
            assert_eq!(result["ips"][1]["version"], if is_old { json!("6") } else { Value::Null }, "{version}");
            let mtus = [&result["interfaces"][1]["mtu"], &result["routes"][0]["mtu"], &result["routes"][1]["mtu"]];
            let expected = if version == "1.1.0" {
                [json!(1500), json!(1450), json!(1450)]
            } else {
                [(); 3].map(|()| Value::Null)
            };
            assert_eq!(mtus, expected.each_ref(), "{version}");
        }
    }

    #[test]
    fn versions_are_told_in_the_version_of_the_question() {
        let answer = |asked: &str| serde_json::from_str::<Value>(&versions(asked)).unwrap()["cniVersion"].clone();
        assert_eq!([answer("0.4.0"), answer("0.1.0"), answer("2.0.0")], ["0.4.0", "1.1.0", "1.1.0"]);
    }
}
