//! Options of Cilium's agent, operator and API server that Causeway does not have.
//!
//! A ConfigMap of Cilium has about a hundred of them. Those with their usual value ask for nothing. All others raise an alarm,
//! because nobody reads the first lines of a log.

mod options;

use std::time::Duration;

use anyhow::Result;
use runtime::Foreign;
use tables::Alarm;

use self::options::{LACKING, Wish};
use crate::Args;

/// Options of Cilium 1.18 to 1.20, and keys of its ConfigMap that no process reads. Each line has a name, and the values that ask
/// for nothing, separated by `|`: Cilium's defaults, those of its chart, and what Causeway does anyway.
const OPTIONS: &str = include_str!("missing_features/cilium_options.txt");
/// They all mean the same, and are the usual value where no other is known.
const OFF: [&str; 11] = ["", "false", "f", "0", "0s", "none", "disabled", "off", "no", "{}", "[]"];

/// What this value of a Cilium option asks for; `None` if Cilium has no such option. Options that Causeway has are never looked up.
pub fn meaning_in_cilium(option: &str, value: &str) -> Option<Foreign> {
    let mut lines = OPTIONS.lines().map(|line| line.split_once(' ').unwrap_or((line, "")));
    let (_, usual) = lines.find(|(name, _)| *name == option)?;
    let value = value.trim().to_lowercase();
    if let Some((_, wish, what)) = LACKING.iter().find(|(name, ..)| *name == option) {
        let usual = if let Wish::OtherThan(usual) = wish { usual } else { &OFF[..] };
        return Some(if usual.contains(&value.as_str()) { Foreign::Idle } else { Foreign::Lacking(what) });
    }
    let is_usual = value.is_empty() || usual.split('|').any(|usual| is_same(&usual.to_lowercase(), &value));
    Some(if is_usual { Foreign::Idle } else { Foreign::Ignored })
}

fn is_same(one: &str, other: &str) -> bool {
    let time = |text| runtime::duration(text).filter(|time| *time != Duration::ZERO);
    let is_on = |text| ["true", "t", "1"].contains(&text);
    one == other
        || (OFF.contains(&one) && OFF.contains(&other))
        || (is_on(one) && is_on(other))
        || time(one).is_some_and(|one| Some(one) == time(other))
}

/// The alarms do not degrade the status: the agent works as well as it can.
pub(crate) fn alarms(args: &Args) -> Result<Vec<Alarm>> {
    let files = args.config_dir.as_deref().map(runtime::read_config_dir).transpose()?.unwrap_or_default();
    let alarm = |(name, value): (String, String)| {
        let Foreign::Lacking(what) = meaning_in_cilium(&name, &value)? else { return None };
        let message = format!("the configuration asks for {name}={value}, but {what}");
        Some(Alarm::notice(format!("missing-feature/{name}"), message))
    };
    let ignored =
        (!args.ignored.is_empty()).then(|| Alarm::notice("ignored-options", runtime::about_ignored(&args.ignored)));
    Ok(files.into_iter().filter(|(name, _)| !args.shown.contains_key(name)).filter_map(alarm).chain(ignored).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_feature_that_is_asked_for_has_an_alarm() {
        let folder = tempfile::tempdir().unwrap();
        for (name, value) in [("enable-vtep", "true"), ("enable-ztunnel", "false"), ("agent-health-port", "9879")] {
            std::fs::write(folder.path().join(name), value).unwrap();
        }
        let mut args = Args::of_words(&[&format!("--config-dir={}", folder.path().display())]);
        args.ignored = vec!["bpf-node-map-max".to_owned(), "pprof".to_owned()];
        let message =
            "the configuration asks for enable-vtep=true, but there are no tunnels to other endpoints than nodes";
        let ignored = "these options of Cilium have no effect, and can be removed: bpf-node-map-max, pprof";
        let expected =
            [Alarm::notice("missing-feature/enable-vtep", message), Alarm::notice("ignored-options", ignored)];
        assert_eq!(alarms(&args).unwrap(), expected);
    }

    #[test]
    fn only_an_options_usual_value_passes_without_a_word() {
        let meaning = |text: &str| text.split_once('=').and_then(|(option, value)| meaning_in_cilium(option, value));
        let usual = "enable-ztunnel=false enable-vtep=0 enable-vtep=disabled agent-health-port=9879 enable-ipv4=True \
                     proxy-connect-timeout=2 hubble-drop-events-interval=2m pprof=False identity-change-grace-period=5000ms";
        usual.split_whitespace().for_each(|text| assert_eq!(meaning(text), Some(Foreign::Idle), "{text}"));
        for text in ["enable-ztunnel=true", "enable-vtep=1", "agent-health-port=1", "enable-ipv4=false"] {
            assert!(matches!(meaning(text), Some(Foreign::Lacking(_))), "{text}");
        }
        for text in ["bpf-node-map-max=131072", "pprof=true", "enable-ipv4-fragment-tracking=false"] {
            assert_eq!(meaning(text), Some(Foreign::Ignored), "{text}");
        }
        assert_eq!(meaning("enable-hubbel=true"), None);
    }

    #[test]
    fn each_row_is_an_option_of_ciliums() {
        for (at, (option, ..)) in LACKING.iter().enumerate() {
            assert!(meaning_in_cilium(option, "").is_some(), "{option}");
            assert!(LACKING[..at].iter().all(|(other, ..)| other != option), "{option} twice");
        }
    }
}
