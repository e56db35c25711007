//! Alarms about Services and their addresses.

use std::collections::BTreeMap;

use ipam::{ServiceDecision, ServiceRange};
use model::IpFamily;
use statedb::{Upsert, Writer};
use tables::Alarm;

use super::options::option;

/// How many Services an alarm names. A range that is too small may affect thousands.
const NAMED: usize = 10;

/// Keeps one alarm for each kind of problem.
pub(super) fn say(alarms: &Writer<Alarm>, decisions: &[ServiceDecision], ranges: &[ServiceRange]) {
    let range_of = |family| ranges.iter().find(|range| range.family() == family).map(|range| range.prefix());
    let mut lacking: BTreeMap<IpFamily, Vec<String>> = BTreeMap::new();
    let mut outside: BTreeMap<IpFamily, Vec<String>> = BTreeMap::new();
    let mut shared = Vec::new();
    for decision in decisions {
        match decision {
            ServiceDecision::Lacks(name, family) => lacking.entry(*family).or_default().push(name.to_string()),
            ServiceDecision::Outside(name, ip) => {
                outside.entry(IpFamily::of(*ip)).or_default().push(format!("{name} ({ip})"));
            }
            ServiceDecision::Shared(name, ip) => shared.push(format!("{name} ({ip})")),
            ServiceDecision::Assign(..) | ServiceDecision::Release(_) => {}
        }
    }
    let message = (!shared.is_empty()).then(|| {
        format!(
            "{} have addresses that pods or nodes may also have, which then cannot be reached: set another clusterIP \
             in these Services, or give the nodes other ranges",
            listed(&shared)
        )
    });
    keep(alarms, "services/addresses/shared".to_owned(), message, Alarm::new);
    for family in IpFamily::ALL {
        let (option, word) = (option(family), family.as_str().to_lowercase());
        let full = lacking.get(&family).map(|names| match range_of(family) {
            Some(range) => format!(
                "no {family} address is left for {}: the half of {option} {range} that is assigned automatically is \
                 used up; set a larger range, or set clusterIP in some Services",
                listed(names)
            ),
            None => format!(
                "{} request {family} addresses, but the pods of this cluster have none: remove {family} from their \
                 ipFamilies and ipFamilyPolicy, or set {option}",
                listed(names)
            ),
        });
        keep(alarms, format!("services/addresses/{word}"), full, Alarm::new);
        let moved = outside.get(&family).zip(range_of(family)).map(|(names, range)| {
            format!("{} keep their addresses outside {option} {range}; to move one, set its clusterIP", listed(names))
        });
        keep(alarms, format!("services/addresses/{word}/outside"), moved, Alarm::notice);
    }
}

fn keep(alarms: &Writer<Alarm>, name: String, message: Option<String>, alarm: fn(String, String) -> Alarm) {
    match message {
        None => drop(alarms.delete(&name.into())),
        Some(message) => {
            if alarms.upsert(alarm(name, message.clone())) != Upsert::Unchanged {
                tracing::warn!("{message}");
            }
        }
    }
}

fn listed(names: &[String]) -> String {
    let named = names.iter().take(NAMED).map(String::as_str).collect::<Vec<_>>().join(", ");
    match names.len().saturating_sub(NAMED) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use model::Prefix;

    use super::*;

    #[test]
    fn alarms_name_the_services_and_the_option_and_go_with_their_cause() {
        let (alarms, told) = statedb::table::<Alarm>();
        let prefix: Prefix = "172.30.0.0/16".parse().unwrap();
        let ranges = [ServiceRange::try_new(prefix, IpFamily::Ipv4).unwrap()];
        let name = |number: usize| format!("shop/web-{number}").parse().unwrap();
        let mut decisions: Vec<_> = (0..12).map(|n| ServiceDecision::Lacks(name(n), IpFamily::Ipv4)).collect();
        decisions.push(ServiceDecision::Lacks(name(7), IpFamily::Ipv6));
        decisions.push(ServiceDecision::Outside(name(8), "10.96.0.7".parse().unwrap()));
        decisions.push(ServiceDecision::Shared(name(9), "172.30.200.7".parse().unwrap()));
        say(&alarms, &decisions, &ranges);
        let text =
            told.snapshot().iter().map(|alarm| format!("{}: {}\n", alarm.name, alarm.message)).collect::<String>();
        for part in [
            "services/addresses/ipv4: no IPv4 address is left for shop/web-0, ",
            "shop/web-9 and 2 more: the half of --ipv4-service-range 172.30.0.0/16 that is assigned automatically is used up",
            "services/addresses/ipv4/outside: shop/web-8 (10.96.0.7) keep",
            "services/addresses/shared: shop/web-9 (172.30.200.7) have addresses that pods or nodes may also have",
            "services/addresses/ipv6: shop/web-7 request IPv6 addresses, but the pods of this cluster have none",
        ] {
            assert!(text.contains(part), "{part:?} is not in\n{text}");
        }
        say(&alarms, &[], &ranges);
        assert!(told.snapshot().is_empty());
    }
}
