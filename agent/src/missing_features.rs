//! Features of Cilium that a configuration asks for and Causeway lacks. Each raises an alarm, because nobody reads
//! the first lines of a log.

mod options;

use anyhow::Result;
use tables::Alarm;

use self::options::{LACKING, Wish};
use crate::Args;

/// What is missing if an option of Cilium has this value; `None` if the value asks for nothing that Causeway lacks.
pub fn missing_feature(option: &str, value: &str) -> Option<&'static str> {
    let value = value.trim().to_lowercase();
    let (_, wish, what) = LACKING.iter().find(|(name, ..)| *name == option)?;
    let usual = match wish {
        Wish::On => &["", "false", "f", "0", "0s", "none", "disabled", "off", "no", "{}", "[]"],
        Wish::OtherThan(usual) => *usual,
    };
    (!usual.contains(&value.as_str())).then_some(what)
}

/// The options of Cilium that can ask for a missing feature.
pub fn options_of_missing_features() -> impl Iterator<Item = &'static str> {
    LACKING.iter().map(|(name, ..)| *name)
}

/// The alarms for the files of `--config-dir`. They do not degrade the status: the agent works as well as it can.
pub(crate) fn alarms(args: &Args) -> Result<Vec<Alarm>> {
    let Some(directory) = &args.config_dir else { return Ok(Vec::new()) };
    let foreign = runtime::read_config_dir(directory)?.into_iter().filter(|(name, _)| !args.shown.contains_key(name));
    let alarm = |(name, value): (String, String)| {
        let what = missing_feature(&name, &value)?;
        let message = format!("the configuration asks for {name}={value}, but {what}");
        Some(Alarm::notice(format!("missing-feature/{name}"), message))
    };
    Ok(foreign.filter_map(alarm).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_feature_that_is_asked_for_has_an_alarm() {
        let folder = tempfile::tempdir().unwrap();
        for (name, value) in [("enable-wireguard", "true"), ("enable-hubble", "false"), ("tunnel-protocol", "vxlan")] {
            std::fs::write(folder.path().join(name), value).unwrap();
        }
        let args = Args::of_words(&[&format!("--config-dir={}", folder.path().display())]);
        let message = "the configuration asks for enable-wireguard=true, but nothing is encrypted between nodes";
        assert_eq!(alarms(&args).unwrap(), [Alarm::notice("missing-feature/enable-wireguard", message)]);
    }
}
