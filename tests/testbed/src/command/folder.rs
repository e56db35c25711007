//! Where a demo's files lie: the same place from wherever it is called, so that `--down` finds what `--keep` left.

use std::fs;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

/// Outside a checkout. It survives a reboot, as reports of a run should.
const FOLDER: &str = "/var/tmp/causeway-demo";
/// In a checkout, where `cargo xtask demo` puts it.
const IN_A_CHECKOUT: &str = "target/demo";

/// The folder for this run, made if it is not there.
pub(crate) fn open(chosen: Option<&Path>) -> Result<PathBuf> {
    let folder = chosen.unwrap_or(Path::new(FOLDER));
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o755)
        .create(folder)
        .with_context(|| format!("make {}", folder.display()))?;
    if chosen.is_none() {
        check_owner(folder)?;
    }
    folder.canonicalize().with_context(|| format!("find {}", folder.display()))
}

/// Where a kept demo most likely is: in this checkout, or else in the common place.
pub fn kept_folder() -> PathBuf {
    let here = Path::new(IN_A_CHECKOUT);
    if here.join("ledger.json").exists() { here.to_owned() } else { FOLDER.into() }
}

/// Anybody may make a folder in /var/tmp, and the ledger in ours says what root is to kill and remove.
fn check_owner(folder: &Path) -> Result<()> {
    let found = fs::symlink_metadata(folder).with_context(|| format!("look at {}", folder.display()))?;
    let own = nix::unistd::geteuid().as_raw();
    ensure!(
        found.is_dir() && found.uid() == own && found.mode() & 0o022 == 0,
        "{} is not ours alone (owner {}, mode {:o}), and would tell us what to remove: delete it, or choose another folder \
         with --dir",
        folder.display(),
        found.uid(),
        found.mode() & 0o7777
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_folder_that_others_can_write_is_refused() {
        let parent = tempfile::tempdir().unwrap();
        let folder = parent.path().join("demo");
        fs::create_dir(&folder).unwrap();
        fs::set_permissions(&folder, fs::Permissions::from_mode(0o755)).unwrap();
        check_owner(&folder).unwrap();
        let link = parent.path().join("link");
        std::os::unix::fs::symlink(&folder, &link).unwrap();
        check_owner(&link).unwrap_err();
        fs::set_permissions(&folder, fs::Permissions::from_mode(0o777)).unwrap();
        let refused = check_owner(&folder).unwrap_err().to_string();
        assert!(refused.contains("mode 777") && refused.contains("--dir"), "{refused}");
    }
}
