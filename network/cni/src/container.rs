//! Containers of runtimes that know nothing of Kubernetes: podman, which passes only a name, and `ctr`, which passes nothing.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// The label of a container that was given none. Its value is the container's name.
pub(crate) const LABEL: &str = "container";
/// A file for each container of podman that was started with `CNI_ARGS` in the environment.
pub(crate) const ARGUMENTS: &str = "/var/lib/causeway/containers";
/// The limit of a label's value.
const MAX_NAME: usize = 63;
/// Runtimes show this much of an ID.
const SHORT_ID: usize = 12;

/// The name of a container as a pod. `given` is empty if the runtime passes none.
pub(crate) fn name(given: &str, id: &str) -> String {
    let is_random = id.len() == 64 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
    let name = match (given, is_random) {
        ("", true) => &id[..SHORT_ID],
        // ctr puts the name of containerd's namespace before that of the container.
        ("", false) => id.strip_prefix("default-").unwrap_or(id),
        _ => given,
    };
    let name: String = name.to_ascii_lowercase().replace('_', "-").chars().take(MAX_NAME).collect();
    Some(name.trim_matches(['-', '.'])).filter(|name| !name.is_empty()).unwrap_or(LABEL).to_owned()
}

/// Whether podman has made this network namespace.
pub(crate) fn is_of_podman(netns: &Path) -> bool {
    netns.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"netns-"))
}

/// podman takes `CNI_ARGS` from its own environment and forgets them, so a container would come back from a reboot without the
/// labels that its policies select. This saves arguments that say more than the name, and returns saved ones before any others.
pub(crate) fn with_saved_arguments(folder: &Path, id: &str, given: String) -> io::Result<String> {
    let file: PathBuf = folder.join(id);
    if ["K8S_POD_NAMESPACE=", "K8S_POD_LABELS=", "K8S_POD_PORTS="].iter().any(|key| given.contains(key)) {
        fs::create_dir_all(folder)?;
        return atomic_file::write(&file, &given, atomic_file::PRIVATE).map(|()| given);
    }
    match fs::read_to_string(file) {
        Ok(saved) => Ok(format!("{saved};{given}")),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(given),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_container_gets_a_name_that_a_pod_object_can_have() {
        let id = "ab".repeat(32);
        for (given, id, expected) in [
            ("Nifty_Pasteur", &*id, "nifty-pasteur"),
            ("", &id, "abababababab"),
            ("", "default-web", "web"),
            ("", "team-web_", "team-web"),
            (&"x".repeat(99), "a", &"x".repeat(63)),
        ] {
            assert_eq!(name(given, id), expected);
        }
    }

    #[test]
    fn arguments_of_the_first_start_count_at_the_next() {
        let folder = tempfile::tempdir().unwrap();
        let start = |id, given: &str| with_saved_arguments(folder.path(), id, given.to_owned()).unwrap();
        start("a", "K8S_POD_NAME=old;K8S_POD_LABELS=app:web");
        assert_eq!(start("a", "K8S_POD_NAME=new"), "K8S_POD_NAME=old;K8S_POD_LABELS=app:web;K8S_POD_NAME=new");
        assert_eq!(start("b", "K8S_POD_NAME=b"), "K8S_POD_NAME=b");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }
}
