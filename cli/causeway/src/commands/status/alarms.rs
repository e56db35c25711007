//! The alarms in `causeway status`. Alarms with the same cause share a line, and all of them fit on a screen.

use api::{AlarmGroup, AlarmSummary, Healthz};
use cli_support::abridge::{COLUMNS, shorten};
use cli_support::output::{Tone, paint, visible};

/// How many groups are shown, if there is space.
const GROUPS: usize = 8;

/// Lines for each group: the fewer groups, the more lines.
const ROWS: std::ops::RangeInclusive<usize> = 2..=4;

/// The indentation of a line.
const HEAD: usize = 15;

/// All alarms, one line each.
pub(super) fn all(health: &Healthz) -> String {
    health.alarms.iter().map(|alarm| line(Tone::Bad, &visible(alarm))).collect()
}

/// The alarms in about this many lines. The first ones are always complete.
pub(super) fn block(health: &Healthz, rows: usize) -> String {
    let summary = match &health.alarm_summary {
        Some(summary) => summary,
        None => &ungrouped(&health.alarms),
    };
    let room = rows.saturating_sub(1);
    let shown = (room / ROWS.start()).clamp(2, GROUPS).min(summary.groups.len());
    let each = (room / shown.max(1)).clamp(*ROWS.start(), *ROWS.end()) * COLUMNS - HEAD;
    let groups = &summary.groups[..shown];
    let mut text: String = groups.iter().map(|group| line(tone(group), &visible(&said(group, each)))).collect();
    let more = summary.total.saturating_sub(groups.iter().map(|group| group.count).sum());
    if more > 0 {
        text += &format!("{:<HEAD$}and {more} more: causeway status --verbose\n", "");
    }
    text
}

fn line(tone: Tone, text: &str) -> String {
    format!("{:<HEAD$}{}\n", "Alarm:", paint(tone, text))
}

fn tone(group: &AlarmGroup) -> Tone {
    if group.degrading > 0 { Tone::Bad } else { Tone::Doubtful }
}

/// Describes a group in `limit` characters: the number of alarms, and one of them.
fn said(AlarmGroup { count, name, message, .. }: &AlarmGroup, limit: usize) -> String {
    let count = if *count > 1 { format!("{count} like this: ") } else { String::new() };
    let head = format!("{count}{}: ", shorten(name, limit / 2));
    format!("{head}{}", shorten(message, limit.saturating_sub(head.chars().count())))
}

/// Formats the alarms of an agent of an earlier version, which does not group them.
fn ungrouped(alarms: &[String]) -> AlarmSummary {
    let group = |alarm: &String| {
        let (name, message) = alarm.split_once(": ").unwrap_or(("", alarm));
        AlarmGroup { count: 1, degrading: 1, name: name.to_owned(), message: message.to_owned() }
    };
    let groups = alarms.iter().take(GROUPS).map(group).collect();
    AlarmSummary { total: alarms.len(), degrading: alarms.len(), groups }
}
