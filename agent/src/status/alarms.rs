//! Summarizes the alarms: those with the same cause form one group, and only the first groups are named. The cause is
//! only a key for grouping. Users see one alarm of each group as an example.

use std::collections::BTreeMap;

use api::{AlarmGroup, AlarmSummary};
use tables::Alarm;

/// Maximum number of groups in the status. More would not fit on a screen, and the status lists every alarm as well.
const GROUPS: usize = 10;

/// Maximum number of groups in the reason why the agent is degraded, which is a single line.
const NAMED: usize = 3;

/// Longest name in that line, in characters.
const NAME: usize = 70;

/// Groups alarms by cause. Groups that degrade the agent come first, then the largest.
pub(super) fn summary<'a>(alarms: impl IntoIterator<Item = &'a Alarm>) -> AlarmSummary {
    // An alarm without a cause forms its own group, under its name.
    let mut groups: BTreeMap<Result<&str, &str>, AlarmGroup> = BTreeMap::new();
    let (mut total, mut degrading) = (0, 0);
    for alarm in alarms {
        let key = alarm.cause.as_deref().ok_or(&*alarm.name);
        let group = groups.entry(key).or_insert_with(|| AlarmGroup {
            count: 0,
            degrading: 0,
            name: String::new(),
            message: String::new(),
        });
        // Prefer an example that degrades the agent, and then a shorter name: line 4 of a file before line 104.
        let rank = |degrades: bool, name: &str| (!degrades, name.len(), name.to_owned());
        if group.count == 0 || rank(alarm.degrades, &alarm.name) < rank(group.degrading > 0, &group.name) {
            (group.name, group.message) = (alarm.name.to_string(), alarm.message.to_string());
        }
        group.count += 1;
        group.degrading += usize::from(alarm.degrades);
        total += 1;
        degrading += usize::from(alarm.degrades);
    }
    let mut groups: Vec<AlarmGroup> = groups.into_values().collect();
    groups.sort_by(|a, b| {
        let rank = |group: &AlarmGroup| (group.degrading == 0, std::cmp::Reverse(group.count));
        rank(a).cmp(&rank(b)).then_with(|| a.name.cmp(&b.name))
    });
    groups.truncate(GROUPS);
    AlarmSummary { total, degrading, groups }
}

/// Returns the part of the status line that says how alarms degrade the agent; `None` if they do not.
pub(super) fn reason(alarms: &AlarmSummary) -> Option<String> {
    let what = match alarms.degrading {
        0 => return None,
        1 => "1 alarm".to_owned(),
        many => format!("{many} alarms"),
    };
    let named: Vec<&AlarmGroup> = alarms.groups.iter().filter(|group| group.degrading > 0).take(NAMED).collect();
    let show = |group: &&AlarmGroup| match group.degrading {
        1 => cut(&group.name),
        many => format!("{} and {} like it", cut(&group.name), many - 1),
    };
    let mut names: Vec<String> = named.iter().map(show).collect();
    let others = alarms.degrading - named.iter().map(|group| group.degrading).sum::<usize>();
    if others > 0 {
        names.push(format!("{others} more"));
    }
    Some(format!("{what} ({})", names.join("; ")))
}

/// Shortens a long text.
fn cut(text: &str) -> String {
    match text.char_indices().nth(NAME) {
        Some((end, _)) => format!("{}...", text[..end].trim_end()),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn alarms(count: usize, cause: &str) -> Vec<Alarm> {
        let name = |n| format!("k8s/shelves.yaml:{n}");
        (1..=count).map(|n| Alarm::new(name(n), format!("shelf {n}: {cause}")).with_cause(cause)).collect()
    }

    #[test]
    fn alarms_of_one_cause_are_one_group_with_an_example() {
        let mut all = alarms(200, "unknown field fromEndpoint");
        all.reverse();
        all.push(Alarm::new("node/registration", "another machine has this name"));
        all.extend((0..300).map(|n| Alarm::notice(format!("nodes/{n}"), "is down").with_cause("is down")));
        let summary = summary(&all);
        let shown: Vec<_> = summary.groups.iter().map(|group| (group.count, &*group.name)).collect();
        assert_eq!((summary.total, summary.degrading), (501, 201));
        assert_eq!(shown, [(200, "k8s/shelves.yaml:1"), (1, "node/registration"), (300, "nodes/0")]);
        let reason = reason(&summary).unwrap();
        assert_eq!(reason, "201 alarms (k8s/shelves.yaml:1 and 199 like it; node/registration)");
    }

    #[test]
    fn the_example_of_a_group_is_one_that_degrades_the_agent() {
        let all = [
            Alarm::notice("a", "selects no pod of this node").with_cause("typing mistake"),
            Alarm::new("b", "web is open").with_cause("typing mistake"),
        ];
        let summary = summary(&all);
        assert_eq!((summary.groups.len(), &*summary.groups[0].message), (1, "web is open"));
        assert_eq!((summary.groups[0].count, summary.groups[0].degrading), (2, 1));
        assert_eq!(reason(&summary).unwrap(), "1 alarm (b)");
    }

    /// The single line of `status --brief` had 72 kB.
    #[test]
    fn the_reason_stays_short_however_many_alarms_there_are_and_however_long_they_are() {
        let long = |n: usize| format!("{n}{}", "é".repeat(5000));
        let all: Vec<Alarm> = (0..500).map(|n| Alarm::new(long(n), long(n)).with_cause(long(n))).collect();
        let summary = summary(&all);
        assert_eq!((summary.total, summary.groups.len()), (500, GROUPS));
        let reason = reason(&summary).unwrap();
        assert!(reason.starts_with("500 alarms (") && reason.ends_with("; 497 more)"), "{reason}");
        assert!(reason.chars().count() < 300, "{reason}");
    }

    #[test]
    fn notices_are_no_reason() {
        assert_eq!(reason(&summary(&[Alarm::notice("kvstore/open", "anybody can write")])), None);
    }
}
