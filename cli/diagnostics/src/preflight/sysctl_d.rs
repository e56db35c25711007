//! Finds the kernel parameters that systemd sets for each new network device: `sysctl.d` files with a wildcard.
//!
//! The agent turns rp_filter off. But udev turns it on again for each new pod interface, unless the file from our
//! packages overrides it.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

/// Directories by precedence: a file hides those of the same name in later directories.
const FOLDERS: [&str; 4] = ["/etc/sysctl.d", "/run/sysctl.d", "/usr/local/lib/sysctl.d", "/usr/lib/sysctl.d"];
/// A parameter of an interface that the CNI plugin creates.
const KEY: &str = "net/ipv4/conf/lxc0123456789ab/rp_filter";

/// The file that sets rp_filter of pod interfaces, and its value.
pub(super) fn rp_filter_of_pods() -> Option<(String, u8)> {
    let mut files: BTreeMap<String, PathBuf> = BTreeMap::new();
    for folder in FOLDERS {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            if let Ok(name) = entry.file_name().into_string()
                && name.ends_with(".conf")
            {
                files.entry(name).or_insert_with(|| entry.path());
            }
        }
    }
    let read = |path: PathBuf| Some((path.display().to_string(), fs::read_to_string(path).ok()?));
    decide(files.into_values().filter_map(read))
}

/// The value of the last line that matches the key. `files` are in the order in which they are applied.
fn decide(files: impl Iterator<Item = (String, String)>) -> Option<(String, u8)> {
    let mut decided = None;
    for (file, text) in files {
        for line in text.lines().map(str::trim).filter(|line| !line.starts_with(['#', ';'])) {
            let Some((key, value)) = line.split_once('=') else { continue };
            let key = key.trim().trim_start_matches('-').replace('.', "/");
            // `all` and `default` are set once, before the agent starts. Only wildcards apply to new devices.
            if let Some((start, end)) = key.split_once('*')
                && KEY.starts_with(start)
                && KEY.ends_with(end)
                && let Ok(value) = value.trim().parse()
            {
                decided = Some((file.clone(), value));
            }
        }
    }
    decided
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_of_our_packages_wins_over_systemd_s() {
        let ours =
            concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/root/usr/lib/sysctl.d/99-zzz-override-causeway.conf");
        let text = fs::read_to_string(ours).unwrap();
        let systemd = ("/usr/lib/sysctl.d/50-default.conf", "net.ipv4.conf.*.rp_filter = 2\n".to_owned());
        let files = [systemd, (ours, text)].map(|(name, text)| (name.to_owned(), text));
        assert_eq!(decide(files.into_iter()), Some((ours.to_owned(), 0)));
    }

    #[test]
    fn the_last_wildcard_for_pod_interfaces_decides() {
        let check = |texts: &[&str]| {
            let files = texts.iter().enumerate().map(|(at, text)| (at.to_string(), (*text).to_owned()));
            decide(files).map(|(file, value)| format!("{file}={value}")).unwrap_or_default()
        };
        assert_eq!(check(&["net.ipv4.conf.*.rp_filter = 2\n-net.ipv4.conf.all.rp_filter"]), "0=2");
        assert_eq!(check(&["net.ipv4.conf.*.rp_filter=1", "net.ipv4.conf.lxc*.rp_filter = 0"]), "1=0");
        assert_eq!(check(&["net.ipv4.conf.default.rp_filter=1\n# net.ipv4.conf.*.rp_filter=1"]), "");
        assert_eq!(check(&["net.ipv4.conf.eth*.rp_filter=1\nnet/ipv4/conf/*/forwarding=1"]), "");
    }
}
