//! The directory in which the CNI plugin queues deletes while no agent answers. Files are named like the interface.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// Returns the files and the attachments in them. Skips unfinished files, whose names begin with a dot.
pub(crate) fn read(queue: &Path) -> Vec<(PathBuf, String)> {
    let files = std::fs::read_dir(queue).into_iter().flatten().flatten();
    let complete = files.filter(|file| !file.file_name().as_encoded_bytes().starts_with(b"."));
    let content = |file: std::fs::DirEntry| {
        let text = std::fs::read_to_string(file.path()).ok()?;
        Some((file.path(), text.trim().to_owned()))
    };
    complete.filter_map(content).collect()
}

/// Removes a queued delete when a new endpoint gets the interface: the delete was meant for an earlier one.
pub(super) fn forget(queue: &Path, interface: &str) {
    if Path::new(interface).file_name().is_some_and(|name| name == interface) {
        remove(&queue.join(interface));
    }
}

pub(super) fn remove(path: &Path) {
    if let Err(error) = std::fs::remove_file(path)
        && error.kind() != ErrorKind::NotFound
    {
        tracing::warn!(%error, path = %path.display(), "cannot remove a finished entry from CNI's delete queue");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_notes_are_read_and_a_new_endpoint_ends_its_own() {
        let folder = tempfile::tempdir().unwrap();
        let put = |name: &str| std::fs::write(folder.path().join(name), "cni-attachment-id:a:eth0\n").unwrap();
        put("lxc1");
        put(".lxc2");
        put("lxc3");
        let found = || read(folder.path()).into_iter().map(|(_, id)| id).collect::<Vec<_>>();
        assert_eq!(found(), ["cni-attachment-id:a:eth0"; 2]);
        forget(folder.path(), "lxc1");
        forget(folder.path(), "../lxc3");
        forget(folder.path(), "never");
        assert_eq!(found().len(), 1);
        assert!(read(&folder.path().join("absent")).is_empty());
    }
}
