//! Takes back the preparation of a plain host: after the next upgrade, or if the host has not gone back after all.

use anyhow::{Result, ensure};
use cli_support::output::{print, visible};

use super::applied;
use super::marked_lines::MarkedFile;
use super::options_file;
use crate::commands::defaults::changes::Options;
use crate::commands::host::Host;

/// In the order of an upgrade.
const UNITS: [&str; 4] = ["causeway-operator", "causeway-apiserver", "causeway-join", "causeway-agent"];

const STRICT: [&str; 2] = ["enable-encryption-strict-mode-egress", "enable-encryption-strict-mode-ingress"];

pub(super) fn run(host: &Host, is_forced: bool) -> Result<()> {
    let layout = host.layout();
    let mut changed = Vec::new();
    let mut said = String::new();
    let mut before = Options::default();
    let mut after = Options::default();
    for path in options_file::paths(&layout).into_iter().chain([layout.store()]) {
        let mut file = MarkedFile::read(&path)?;
        let present = file.values()?;
        let keys = Vec::from_iter(file.undo()?);
        if [layout.cluster(), layout.process("agent")].contains(&path) {
            before.0.extend(present.into_iter().map(as_option));
            after.0.extend(file.values()?.into_iter().map(as_option));
        }
        if !keys.is_empty() {
            said += &format!("{} has these again: {}\n", path.display(), visible(&keys.join(", ")));
        }
        changed.extend(file.has_changed().then_some(file));
    }
    let interruptions = interruptions(&before, &after);
    print(&interruptions.iter().map(|text| format!("- {text}\n")).collect::<String>())?;
    ensure!(interruptions.is_empty() || is_forced, "nothing is changed: repeat with --force to accept that");
    changed.iter().try_for_each(MarkedFile::write)?;
    applied::remove(&layout)?;
    if changed.is_empty() {
        return print("No option was turned off on this host.\n");
    }
    if changed.iter().any(|file| file.path() == layout.store()) {
        bootstrap::restart(&["causeway-store"])?;
    }
    bootstrap::restart(&UNITS)?;
    print(&format!(
        "{said}The units that run have restarted; `causeway status --wait` waits for them. If this host has had Hubble's relay: \
         systemctl enable --now causeway-hubble-relay\n"
    ))
}

fn as_option((name, value): (String, serde_json::Value)) -> (String, String) {
    (name, value.as_str().map_or_else(|| value.to_string(), str::to_owned))
}

/// What does not work while other hosts still lack the options that come back.
fn interruptions(before: &Options, after: &Options) -> Vec<String> {
    let mut texts = Vec::new();
    let begins_to_encrypt = after.encrypts() && !before.encrypts();
    if begins_to_encrypt && after.get("encryption-clear-clusters").is_empty() {
        texts.push(
            "Encryption is back, so this host may cut off the nodes that do not encrypt yet. To avoid that, first name all clusters \
             in agent.yaml as `encryption-clear-clusters: OWN,OTHER,...`, and remove that when all encrypt"
                .to_owned(),
        );
    }
    let begins = |option: &&str| after.is_on(option) && (begins_to_encrypt || !before.is_on(option));
    for option in STRICT.into_iter().filter(begins) {
        texts.push(format!(
            "Strict mode is back, so this host cuts off the hosts that do not encrypt yet. To avoid that, first add `{option}: false` \
             to agent.yaml, and make it true when all encrypt"
        ));
    }
    if after.get("tunnel-protocol") == "geneve" && before.get("tunnel-protocol") != "geneve" {
        texts.push(
            "The tunnel becomes Geneve, so traffic is interrupted until all hosts of the mesh have it".to_owned(),
        );
    }
    texts
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(pairs: &[(&str, &str)]) -> Options {
        Options(pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect())
    }

    /// Regression: each host cut off the other cluster without a word.
    #[test]
    fn what_cuts_other_hosts_off_is_told_unless_the_owner_has_provided_for_it() {
        let told = |back: &[(&str, &str)]| interruptions(&Options::default(), &options(back)).concat();
        let encrypts = ("enable-wireguard", "true");
        let spares_beta = ("encryption-clear-clusters", "beta");
        assert!(told(&[encrypts]).contains("may cut off the nodes"));
        assert!(told(&[encrypts, spares_beta, (STRICT[1], "true")]).starts_with("Strict mode"));
        assert!(told(&[("tunnel-protocol", "geneve")]).contains("Geneve"));
        assert_eq!(told(&[encrypts, spares_beta, (STRICT[1], "false"), ("enable-hubble", "true")]), "");
        let strict = options(&[encrypts, (STRICT[0], "true")]);
        assert!(interruptions(&strict, &strict).is_empty());
    }
}
