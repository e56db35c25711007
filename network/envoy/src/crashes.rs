//! Finds the CiliumEnvoyConfig that makes Envoy crash, so that it serves all others again.
//!
//! When Envoy keeps ending soon after its start, the objects that it has never survived are withheld. Once it runs without them, they
//! come back in halves. An object with which alone it ends again stays withheld until it changes.

use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use model::EnvoyConfigName;
use tables::Alarm;

/// How long Envoy must run with an object.
const PROOF: Duration = Duration::from_secs(3);
/// Ends without that time between them. One more makes every object a suspect: backends or requests may be what sets it off.
const IN_A_ROW: usize = 2;
/// So many ends within `RECENT` get a notice.
const OFTEN: usize = 3;
const RECENT: Duration = Duration::from_secs(600);
/// The objects that it names.
const NAMED: usize = 3;

type Group = BTreeSet<EnvoyConfigName>;

#[derive(Default)]
pub(crate) struct Crashes {
    all: Group,
    /// From the latest change.
    latest: VecDeque<EnvoyConfigName>,
    /// Envoy has not run long enough with these.
    unproven: Group,
    /// Those of them that it has loaded, and when they are proven.
    proving: Option<(Group, Instant)>,
    /// Withheld groups. The last is tried next.
    waiting: Vec<Group>,
    on_trial: Group,
    guilty: Group,
    in_a_row: usize,
    ends: VecDeque<Instant>,
}

impl Crashes {
    /// An object is new, has changed or has gone.
    pub(crate) fn handle_object(&mut self, name: &EnvoyConfigName, exists: bool) {
        let proving = self.proving.iter_mut().map(|(group, _)| group);
        let groups = [&mut self.all, &mut self.unproven, &mut self.on_trial, &mut self.guilty];
        groups.into_iter().chain(proving).chain(&mut self.waiting).for_each(|group| _ = group.remove(name));
        self.latest.retain(|known| known != name);
        if exists {
            self.all.insert(name.clone());
            self.unproven.insert(name.clone());
            self.latest.push_front(name.clone());
            self.latest.truncate(NAMED);
        }
    }

    pub(crate) fn handle_end(&mut self, now: Instant) {
        self.ends.push_front(now);
        self.ends.truncate(OFTEN);
        self.proving = None;
        self.in_a_row += 1;
        let tried = std::mem::take(&mut self.on_trial);
        if tried.len() == 1 && tried == self.unproven {
            self.guilty.append(&mut self.unproven);
            self.in_a_row = 0;
        } else if !tried.is_empty() || self.in_a_row == IN_A_ROW {
            let suspects = std::mem::take(&mut self.unproven);
            self.withhold(suspects);
        } else if self.in_a_row > IN_A_ROW {
            self.unproven.clear();
            self.withhold(self.all.iter().filter(|name| !self.withholds(name)).cloned().collect());
        }
    }

    /// `is_loaded` says whether Envoy is connected, and has taken all that it was sent. Returns whether objects have come back.
    pub(crate) fn handle_time(&mut self, is_loaded: bool, now: Instant) -> bool {
        self.ends.retain(|at| now - *at < RECENT);
        if let Some((proven, _)) = self.proving.take_if(|(_, at)| *at <= now) {
            self.unproven.retain(|name| !proven.contains(name));
            self.in_a_row = 0;
            self.on_trial = self.waiting.pop().unwrap_or_default();
            self.unproven.extend(self.on_trial.iter().cloned());
            if !self.on_trial.is_empty() {
                return true;
            }
        }
        let has_to_prove = self.in_a_row > 0 || !self.unproven.is_empty() || !self.waiting.is_empty();
        if is_loaded && has_to_prove && self.proving.is_none() {
            self.proving = Some((self.unproven.clone(), now + PROOF));
        }
        false
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        let notice_ends = self.ends.back().map(|at| *at + RECENT);
        self.proving.iter().map(|(_, at)| *at).chain(notice_ends).min()
    }

    pub(crate) fn withholds(&self, name: &EnvoyConfigName) -> bool {
        self.guilty.contains(name) || self.waiting.iter().any(|group| group.contains(name))
    }

    pub(crate) fn problems(&self) -> impl Iterator<Item = (EnvoyConfigName, String)> {
        let why = "it is not served until it changes, because Envoy crashes with it: see Envoy's log";
        self.guilty.iter().map(move |name| (name.clone(), why.to_owned()))
    }

    pub(crate) fn alarm(&self) -> Option<Alarm> {
        const NAME: &str = "envoy/crashes";
        let withheld: usize = self.waiting.iter().map(Group::len).sum();
        if self.in_a_row >= IN_A_ROW || withheld > 0 {
            let text = format!(
                "Envoy keeps ending soon after its start: see its log. {withheld} CiliumEnvoyConfigs are withheld while the cause is looked for"
            );
            return Some(Alarm::new(NAME, text));
        }
        let latest = Vec::from_iter(self.latest.iter().map(ToString::to_string)).join(", ");
        let text =
            format!("Envoy has ended {OFTEN} times within ten minutes: see its log. These have changed last: {latest}");
        let is_unexplained = self.ends.len() == OFTEN && self.guilty.is_empty() && !latest.is_empty();
        is_unexplained.then(|| Alarm::notice(NAME, runtime::printable(&text)))
    }

    fn withhold(&mut self, mut suspects: Group) {
        let middle = suspects.iter().nth(suspects.len() / 2).cloned();
        let later = middle.map(|middle| suspects.split_off(&middle)).unwrap_or_default();
        self.waiting.extend([later, suspects].into_iter().filter(|half| !half.is_empty()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(number: usize) -> EnvoyConfigName {
        EnvoyConfigName { namespace: "shop".into(), name: format!("o{number}").into() }
    }

    /// Runs an Envoy that ends each second in which it has one of the `bad`, and returns how often.
    fn run(crashes: &mut Crashes, bad: &[usize], now: &mut Instant) -> usize {
        let mut ends = 0;
        for _ in 0..200 {
            crashes.handle_time(true, *now);
            if bad.iter().any(|number| !crashes.withholds(&name(*number))) {
                crashes.handle_end(*now);
                ends += 1;
            }
            *now += Duration::from_secs(1);
        }
        ends
    }

    fn with_objects(now: &mut Instant) -> Crashes {
        let mut crashes = Crashes::default();
        (0..100).for_each(|number| crashes.handle_object(&name(number), true));
        run(&mut crashes, &[], now);
        crashes
    }

    fn withheld(crashes: &Crashes) -> Vec<usize> {
        (0..100).filter(|number| crashes.withholds(&name(*number))).collect()
    }

    #[test]
    fn the_object_that_has_changed_is_withheld_until_it_changes_again() {
        let mut now = runtime::now();
        let mut crashes = with_objects(&mut now);
        crashes.handle_object(&name(7), true);
        assert_eq!(run(&mut crashes, &[7], &mut now), 3);
        assert_eq!(withheld(&crashes), [7]);
        crashes.handle_object(&name(7), true);
        assert_eq!(withheld(&crashes), [0; 0]);
    }

    #[test]
    fn old_objects_are_found_by_halves() {
        let mut now = runtime::now();
        let mut crashes = with_objects(&mut now);
        assert!(run(&mut crashes, &[13, 77], &mut now) <= 3 + 2 * 7);
        assert_eq!(withheld(&crashes), [13, 77]);
    }

    #[test]
    fn ends_for_another_reason_raise_an_alarm_and_leave_nothing_withheld() {
        let mut now = runtime::now();
        let mut crashes = with_objects(&mut now);
        (0..5).for_each(|_| crashes.handle_end(now));
        assert!(crashes.alarm().is_some_and(|alarm| alarm.message.contains("keeps ending")));
        run(&mut crashes, &[], &mut now);
        assert_eq!(withheld(&crashes), [0; 0]);
        assert!(crashes.alarm().is_some_and(|alarm| alarm.message.contains("shop/o99")));
        crashes.handle_time(true, now + RECENT);
        assert!(crashes.alarm().is_none());
    }
}
