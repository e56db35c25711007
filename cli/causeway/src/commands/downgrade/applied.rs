//! Keeps the applied objects in force under 0.2.0, which reads only the directory of manifests.
//!
//! That gets a link to the agent's copy of them, so it is never out of date. Later releases pass over the link.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

pub(super) struct Plan {
    copy: PathBuf,
    link: PathBuf,
}

impl Plan {
    /// `None` if nothing was ever applied.
    pub(super) fn read(lib_dir: &Path, manifests: Option<&str>) -> Result<Option<Self>> {
        let copy = lib_dir.join("applied.json");
        if !copy.exists() {
            return Ok(None);
        }
        let manifests =
            manifests.context("nothing is changed: applied policies need a directory, so set k8s-manifests")?;
        let entries = std::fs::read_dir(manifests).into_iter().flatten().flatten();
        let mut names = entries.map(|entry| entry.file_name());
        if let Some(later) = names.find(|name| name.as_encoded_bytes() > k8s::LINK_TO_APPLIED.as_bytes()) {
            bail!(
                "nothing is changed: of two objects with one name 0.2.0 takes that of the last file, so rename {manifests}/{} to \
                 come before {}",
                later.display(),
                k8s::LINK_TO_APPLIED
            );
        }
        Ok(Some(Self { copy, link: Path::new(manifests).join(k8s::LINK_TO_APPLIED) }))
    }

    pub(super) fn loss(&self) -> String {
        format!(
            "`causeway apply` and `delete` no longer reach this host. The applied objects stay in force through the link {}. \
             If a file beside it has one of them too, the status is `degraded` until you remove it from that file",
            self.link.display()
        )
    }

    pub(super) fn carry_out(&self) -> Result<()> {
        let link = || {
            self.link.parent().map_or(Ok(()), std::fs::create_dir_all)?;
            if self.link.symlink_metadata().is_ok() {
                std::fs::remove_file(&self.link)?;
            }
            std::os::unix::fs::symlink(&self.copy, &self.link)
        };
        link().with_context(|| format!("link {} to {}", self.link.display(), self.copy.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_would_win_over_the_applied_objects_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let manifests = folder.path().join("manifests");
        let read = || Plan::read(folder.path(), manifests.to_str());
        assert!(read().unwrap().is_none());
        std::fs::write(folder.path().join("applied.json"), "{}").unwrap();
        read().unwrap().unwrap().carry_out().unwrap();
        std::fs::write(manifests.join("zz-web.yaml"), "").unwrap();
        read().unwrap().unwrap().carry_out().unwrap();
        std::fs::write(manifests.join("über.yaml"), "").unwrap();
        assert!(read().err().unwrap().to_string().contains("über.yaml"));
    }
}
