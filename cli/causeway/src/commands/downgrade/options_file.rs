//! Takes the options that an older release would refuse out of a file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use bootstrap::Layout;
use model::Defaults;

use super::losses::Loss;
use super::marked_lines::MarkedFile;

/// The processes that have a file of options beside `cluster.yaml`.
const PROCESSES: [&str; 3] = ["agent", "operator", "apiserver"];

/// The options that any process of a release has, one in each line.
const OF_0_2: &str = include_str!("options-0.2.0.txt");
const OF_0_3: &str = include_str!("options-0.3.0.txt");

/// Values that came with 0.3.0. Without them, 0.2.0 does the same.
const NEW_VALUES: [(&str, &str); 2] = [("underlay-protocol", "auto"), ("tunnel-port", "0")];

/// A file with options as keys, without those that are refused.
pub(super) struct OptionsFile {
    pub(super) file: MarkedFile,
    refused: BTreeMap<String, String>,
}

/// `cluster.yaml` comes first.
pub(super) fn paths(layout: &Layout) -> Vec<PathBuf> {
    [layout.cluster()].into_iter().chain(PROCESSES.map(|process| layout.process(process))).collect()
}

impl OptionsFile {
    pub(super) fn read(path: &Path, target: Defaults) -> Result<Self> {
        let all = if path.exists() { runtime::read_config_file(path)? } else { Vec::new() };
        let refused: BTreeMap<_, _> = all.into_iter().filter(|(name, value)| !is_taken(target, name, value)).collect();
        let mut file = MarkedFile::read(path)?;
        let found = file.turn_off(|name| refused.contains_key(name))?;
        ensure!(found.len() == refused.len(), "nothing is changed: {} has changed meanwhile", path.display());
        Ok(Self { file, refused })
    }

    /// Separated by commas; `None` if there are none.
    pub(super) fn refused_names(&self) -> Option<String> {
        let names: Vec<&str> = self.refused.keys().map(String::as_str).collect();
        (!names.is_empty()).then(|| names.join(", "))
    }

    pub(super) fn loss(&self) -> Option<Loss> {
        Some(Loss::other(format!("{} loses {}", self.file.path().display(), self.refused_names()?)))
    }
}

pub(super) fn is_taken(target: Defaults, name: &str, value: &str) -> bool {
    match target {
        // It takes this one of Cilium's as long as it asks for nothing.
        Defaults::V0_2 if (name, value) == ("enable-l7-proxy", "false") => true,
        Defaults::V0_2 => OF_0_2.lines().any(|known| known == name) && !NEW_VALUES.contains(&(name, value)),
        _ => OF_0_3.lines().any(|known| known == name),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn only_what_the_release_refuses_is_turned_off() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("cluster.yaml");
        std::fs::write(
            &path,
            "\u{feff}cluster-id: 7\r\nhubble-metrics:\r\n- drop\r\nunderlay-protocol: auto\r\nmtu: 1400",
        )
        .unwrap();
        OptionsFile::read(&path, Defaults::V0_2).unwrap().file.write().unwrap();
        let left = runtime::read_config_file(&path).unwrap();
        assert_eq!(left.iter().map(|(name, _)| name).collect::<Vec<_>>(), ["cluster-id", "mtu"]);
        assert!(!OptionsFile::read(&path, Defaults::V0_2).unwrap().file.has_changed());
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
