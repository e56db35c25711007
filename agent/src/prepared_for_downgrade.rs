//! Tells that `causeway prepare-downgrade` has turned options off. No upgrade turns them on again, and encryption may be among them.

use std::path::PathBuf;

use model::OFF_FOR_DOWNGRADE;
use tables::Alarm;

/// The options of the host's other processes lie beside the agent's. Those have no status of their own.
const OTHERS: [&str; 3] = ["store.yaml", "operator.yaml", "apiserver.yaml"];
const ENCRYPTION: [&str; 2] = ["enable-wireguard", "enable-ipsec"];

/// Takes the files of `--config`. It is only a notice, because the way back waits for a healthy agent.
pub(crate) fn alarm(own: &[PathBuf]) -> Option<Alarm> {
    let others = own.first().into_iter().flat_map(|first| OTHERS.map(|name| first.with_file_name(name)));
    // A pipe cannot be read a second time.
    let files = own.iter().cloned().chain(others).filter(|file| file.is_file());
    let texts: Vec<String> = files.filter_map(|file| std::fs::read_to_string(file).ok()).collect();
    let marked = texts.iter().flat_map(|text| text.lines()).filter_map(|line| line.strip_prefix(OFF_FOR_DOWNGRADE));
    let keys: Vec<&str> = marked.filter_map(key).collect();
    // A long message loses its middle in the status, so the list comes last.
    let encryption = if keys.iter().any(|key| ENCRYPTION.contains(key)) { ", so encryption is off" } else { "" };
    let message = format!(
        "this host is prepared for an older release{encryption}. If it stays with this one, run `causeway prepare-downgrade --undo`. \
         Its values of these are not in force: {}",
        keys.join(", ")
    );
    (!keys.is_empty()).then(|| Alarm::notice(api::PREPARED_FOR_DOWNGRADE, message))
}

/// `None` for the further lines of a value.
fn key(line: &str) -> Option<&str> {
    let key = line.split_once(':')?.0.trim().trim_matches(['"', '\'']);
    let is_option = |next: char| next.is_ascii_alphanumeric() || next == '-';
    (key.starts_with(char::is_alphabetic) && key.chars().all(is_option)).then_some(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_options_that_are_off_are_named() {
        let folder = tempfile::tempdir().unwrap();
        let files = ["cluster.yaml", "missing.yaml"].map(|name| folder.path().join(name));
        std::fs::write(&files[0], "cluster-name: a\n# enable-ipsec: true\n").unwrap();
        assert_eq!(alarm(&files), None);
        let off = ["enable-wireguard: true", "hubble-metrics:", "- dns:query"];
        std::fs::write(&files[0], off.map(|line| format!("{OFF_FOR_DOWNGRADE}{line}\r\n")).concat()).unwrap();
        std::fs::write(folder.path().join("store.yaml"), format!("{OFF_FOR_DOWNGRADE}backup-dir: /srv\n")).unwrap();
        let message = alarm(&files).unwrap().message;
        assert!(message.contains("release, so encryption is off."), "{message}");
        assert!(message.ends_with("not in force: enable-wireguard, hubble-metrics, backup-dir"), "{message}");
    }
}
