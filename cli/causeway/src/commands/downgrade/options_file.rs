//! Takes the options that an older release would refuse out of a file.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use bootstrap::files;
use model::Defaults;

/// The options that any process of a release has, one in each line.
const OF_0_2: &str = include_str!("options-0.2.0.txt");
const OF_0_3: &str = include_str!("options-0.3.0.txt");

/// Values that came with 0.3.0. Without them, 0.2.0 does the same.
const NEW_VALUES: [(&str, &str); 2] = [("underlay-protocol", "auto"), ("tunnel-port", "0")];

/// Ends the name of what is set aside.
pub(super) const SET_ASIDE: &str = "before-downgrade";

/// A file with options as keys.
pub(super) struct OptionsFile {
    path: PathBuf,
    kept: BTreeMap<String, String>,
    pub(super) refused: BTreeMap<String, String>,
    added: String,
}

impl OptionsFile {
    pub(super) fn read(path: &Path, target: Defaults) -> Result<Self> {
        let all = if path.exists() { runtime::read_config_file(path)? } else { Vec::new() };
        let (kept, refused) = all.into_iter().partition(|(name, value)| is_taken(target, name, value));
        Ok(Self { path: path.to_owned(), kept, refused, added: String::new() })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Sets an option that the file does not keep.
    pub(super) fn add(&mut self, name: &str, value: &str) {
        self.added += &format!("{name}: {value}\n");
        self.kept.insert(name.to_owned(), value.to_owned());
    }

    /// Whether [`Self::write`] would change it.
    pub(super) fn changes(&self) -> bool {
        !self.refused.is_empty() || !self.added.is_empty()
    }

    /// Keeps the owner's comments, unless the file is written in a way that has no line for each option.
    pub(super) fn write(&self) -> Result<()> {
        let text = files::read(&self.path)?.unwrap_or_default();
        let edited = commented_out(&text, |name| self.refused.contains_key(name)) + &self.added;
        let trial = tempfile::NamedTempFile::new()?;
        std::fs::write(&trial, &edited)?;
        if runtime::read_config_file(trial.path()).is_ok_and(|found| BTreeMap::from_iter(found) == self.kept) {
            return replace(&self.path, &edited);
        }
        let line = |(name, value): (&String, &String)| format!("{name}: {}\n", serde_json::Value::from(value.as_str()));
        replace(&self.path, &self.kept.iter().map(line).collect::<String>())
    }
}

fn is_taken(target: Defaults, name: &str, value: &str) -> bool {
    match target {
        // It takes this one of Cilium's as long as it asks for nothing.
        Defaults::V0_2 if (name, value) == ("enable-l7-proxy", "false") => true,
        Defaults::V0_2 => OF_0_2.lines().any(|known| known == name) && !NEW_VALUES.contains(&(name, value)),
        _ => OF_0_3.lines().any(|known| known == name),
    }
}

/// Turns keys at the top of a YAML mapping into comments, with all the lines of their values.
pub(super) fn commented_out(text: &str, is_meant: impl Fn(&str) -> bool) -> String {
    let mut is_inside = false;
    let edit = |line: &str| {
        if !line.is_empty() && !line.starts_with([' ', '\t', '-', '#']) {
            is_inside = line.split_once(':').is_some_and(|(key, _)| is_meant(key.trim().trim_matches(['"', '\''])));
        }
        let is_option = !line.trim().is_empty() && !line.starts_with('#');
        if is_inside && is_option { format!("# {line}\n") } else { format!("{line}\n") }
    };
    text.lines().map(edit).collect()
}

/// Sets a copy aside first. That of an earlier run stays: it has more of the owner's options.
pub(super) fn replace(path: &Path, text: &str) -> Result<()> {
    let copy = path.with_added_extension(SET_ASIDE);
    if !copy.exists() {
        std::fs::copy(path, &copy).with_context(|| format!("copy {} to {}", path.display(), copy.display()))?;
    }
    files::write(path, text, std::fs::metadata(path)?.permissions().mode() & 0o777)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn prepared(text: &str) -> String {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("cluster.yaml");
        std::fs::write(&path, text).unwrap();
        OptionsFile::read(&path, Defaults::V0_2).unwrap().write().unwrap();
        assert_eq!(std::fs::read_to_string(folder.path().join("cluster.yaml.before-downgrade")).unwrap(), text);
        assert!(!OptionsFile::read(&path, Defaults::V0_2).unwrap().changes());
        std::fs::read_to_string(&path).unwrap()
    }

    #[test]
    fn options_become_comments_and_all_else_stays() {
        let text = "# mine\ncluster-id: 7\nhubble-metrics:\n- drop\n# why\n- flow\n\n\"enable-hubble\": true\ndevices: eth0 # this one";
        let expected = "# mine\ncluster-id: 7\n# hubble-metrics:\n# - drop\n# why\n# - flow\n\n# \"enable-hubble\": true\ndevices: eth0 # this one\n";
        assert_eq!(prepared(text), expected);
        assert_eq!(prepared("underlay-protocol: auto\r\nmtu: 1400\r\n"), "# underlay-protocol: auto\nmtu: 1400\n");
    }

    #[test]
    fn a_file_without_a_line_for_each_option_is_written_anew() {
        assert_eq!(
            prepared("{cluster-id: 7, enable-hubble: true, devices: [a, b]}"),
            "cluster-id: \"7\"\ndevices: \"a,b\"\n"
        );
    }

    #[test]
    fn the_lists_are_those_of_the_releases() {
        for (commit, list) in [("4dcf82e", OF_0_2), ("1741278b", OF_0_3)] {
            let path = format!("{}/../../tests/released/{commit}/commands.txt", env!("CARGO_MANIFEST_DIR"));
            let offered = std::fs::read_to_string(path).unwrap();
            let is_process = |command: &str| crate::sources::PROCESSES.iter().any(|words| command == words.join(" "));
            let flags = offered.lines().filter_map(|line| line.strip_prefix("causeway ")?.split_once(": --"));
            let flags = flags.filter(|(command, _)| is_process(command)).filter_map(|(_, flag)| flag.split(' ').next());
            assert_eq!(list.lines().collect::<BTreeSet<_>>(), flags.collect(), "{commit}");
        }
    }
}
