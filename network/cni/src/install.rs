//! `causeway-cni --install DIRECTORY [OTHER...]`: copies the plugin to where a container runtime looks for it. An init container of the
//! agent's pod runs it.

use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

const NAME: &str = "causeway-cni";

/// Copies this binary. Returns what it wrote.
///
/// A file is replaced by a rename, because a running plugin cannot be written to.
pub(crate) fn run(program: &Path, directory: &Path) -> io::Result<Vec<&'static str>> {
    atomic_file::write_with(&directory.join(NAME), 0o755, |copy| {
        io::copy(&mut fs::File::open(program)?, copy)?;
        // Whatever the umask is.
        copy.set_permissions(fs::Permissions::from_mode(0o755))
    })?;
    // A node keeps the `loopback` that it has. Ours is a link, so it follows upgrades, and an uninstall recognises it.
    match std::os::unix::fs::symlink(NAME, directory.join("loopback")) {
        Ok(()) => Ok(vec![NAME, "loopback"]),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(vec![NAME]),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_plugin_is_replaced_and_a_loopback_is_kept() {
        let folder = tempfile::tempdir().unwrap();
        let (program, bin) = (folder.path().join("program"), folder.path().join("bin"));
        fs::create_dir(&bin).unwrap();
        fs::write(&program, "new").unwrap();
        fs::write(bin.join("causeway-cni"), "old").unwrap();
        assert_eq!(run(&program, &bin).unwrap(), ["causeway-cni", "loopback"]);
        fs::remove_file(bin.join("loopback")).unwrap();
        fs::write(bin.join("loopback"), "theirs").unwrap();
        assert_eq!(run(&program, &bin).unwrap(), ["causeway-cni"]);
        let read = |name| fs::read_to_string(bin.join(name)).unwrap();
        assert_eq!((read("causeway-cni"), read("loopback")), ("new".to_owned(), "theirs".to_owned()));
        assert_eq!(fs::read_dir(&bin).unwrap().count(), 2, "nothing else is left");
        assert!(run(&program, &folder.path().join("absent")).is_err());
    }
}
