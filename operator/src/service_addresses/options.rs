//! `--ipv4-service-range` and `--ipv6-service-range`: the ranges from which Services get addresses.

use anyhow::{Context, Result};
use ipam::ServiceRange;
use model::{Families, IpFamily, Prefix};

/// The IPv4 range that `auto` stands for.
///
/// Pods have 10.CLUSTER.0.0/16 by default, for cluster ids up to 255. So no range in 10.0.0.0/8 is free in every
/// cluster, not even Kubernetes' usual 10.96.0.0/12. OpenShift uses this range, and neither Docker nor a cloud uses it
/// for hosts by default. Services are reached only within their cluster, so all clusters can have the same range.
const AUTO_IPV4: &str = "172.30.0.0/16";

/// The IPv6 range that `auto` stands for: a unique local prefix (RFC 4193) that was chosen at random.
const AUTO_IPV6: &str = "fd9c:6f2e:41d7::/112";

/// The range of each address family.
#[derive(Debug, Clone, Copy)]
pub struct ServiceRanges([Choice; 2]);

#[derive(Debug, Clone, Copy)]
struct Choice {
    range: ServiceRange,
    /// Whether the option was `auto`. Then Services have addresses of this family only if pods have them.
    is_auto: bool,
}

// === impl ServiceRanges ===

impl ServiceRanges {
    /// Parses the values of the options.
    ///
    /// # Errors
    ///
    /// When a value is no range that Services can have.
    pub fn parse(ipv4: &str, ipv6: &str) -> Result<Self> {
        let choice = |text: &str, auto: &str, family| -> Result<Choice> {
            let is_auto = text == "auto";
            let prefix: Prefix = if is_auto { auto } else { text }.parse()?;
            Ok(Choice { range: ServiceRange::try_new(prefix, family)?, is_auto })
        };
        let context = |family| format!("{}: give a prefix such as 10.96.0.0/16, or auto", option(family));
        let ipv4 = choice(ipv4, AUTO_IPV4, IpFamily::Ipv4).with_context(|| context(IpFamily::Ipv4))?;
        let ipv6 = choice(ipv6, AUTO_IPV6, IpFamily::Ipv6).with_context(|| context(IpFamily::Ipv6))?;
        Ok(Self([ipv4, ipv6]))
    }

    /// The ranges for a cluster whose pods have addresses of these families.
    pub(super) fn in_force(self, pods: Families) -> Vec<ServiceRange> {
        let has = |choice: &Choice| match choice.range.family() {
            IpFamily::Ipv4 => pods.ipv4 || !choice.is_auto,
            IpFamily::Ipv6 => pods.ipv6 || !choice.is_auto,
        };
        self.0.iter().filter(|choice| has(choice)).map(|choice| choice.range).collect()
    }

    /// Both ranges, whether pods have their family or not.
    pub fn prefixes(self) -> [Prefix; 2] {
        self.0.map(|choice| choice.range.prefix())
    }
}

impl Default for ServiceRanges {
    fn default() -> Self {
        Self::parse("auto", "auto").expect("the constants are ranges")
    }
}

/// The option for the range of a family.
pub(super) fn option(family: IpFamily) -> &'static str {
    match family {
        IpFamily::Ipv4 => "--ipv4-service-range",
        IpFamily::Ipv6 => "--ipv6-service-range",
    }
}

#[cfg(test)]
mod tests {
    use model::ClusterId;

    use super::*;

    fn shown(ranges: ServiceRanges, ipv4: bool, ipv6: bool) -> String {
        let ranges = ranges.in_force(Families { ipv4, ipv6 });
        ranges.iter().map(|range| range.prefix().to_string()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn services_have_the_families_of_pods_and_what_is_asked_for() {
        let auto = ServiceRanges::default();
        assert_eq!(shown(auto, true, false), AUTO_IPV4);
        assert_eq!(shown(auto, false, true), AUTO_IPV6);
        let chosen = ServiceRanges::parse("10.96.0.0/12", "fd00:2::/108").unwrap();
        assert_eq!(shown(chosen, true, false), "10.96.0.0/12 fd00:2::/108");
    }

    #[test]
    fn what_is_chosen_without_being_asked_overlaps_the_pods_of_no_cluster() {
        let services: Prefix = AUTO_IPV4.parse().unwrap();
        for id in 0..=511 {
            let pods = crate::default_pool(ClusterId::try_new(id).unwrap());
            assert!(pods.is_none_or(|pods| !pods.covers(services) && !services.covers(pods)), "cluster {id}");
        }
    }

    #[test]
    fn what_is_no_range_is_refused_by_the_option_s_name() {
        fn check(ipv4: &str, ipv6: &str, expect: &str) {
            let error = format!("{:#}", ServiceRanges::parse(ipv4, ipv6).unwrap_err());
            assert!(error.contains(expect), "{error}");
        }
        check(
            "services",
            "auto",
            r#"--ipv4-service-range: give a prefix such as 10.96.0.0/16, or auto: "services" is not"#,
        );
        check("auto", "10.96.0.0/12", "--ipv6-service-range: give a prefix");
        check("10.96.0.1", "auto", "10.96.0.1 has no address to hand out: at most /30");
    }
}
