//! Keeps the applied objects in force under 0.2.0, which reads only the directory of manifests.
//!
//! That gets a link to the agent's copy of them, so it is never out of date. Our agent passes over the link.

use std::fs::OpenOptions;
use std::io::{ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use bootstrap::{Layout, files};

const COPY: &str = "applied.json";
const NO_OBJECTS: &str = r#"{"apiVersion":"v1","kind":"List","items":[]}"#;

pub(super) struct Plan {
    copy: PathBuf,
    link: PathBuf,
}

/// For a package of 0.2.0 that is installed without a preparation. It cannot be refused, but it must open no pod.
pub(super) fn keep_unprepared(layout: &Layout) -> Result<()> {
    let has_copy = bootstrap::lib_dir(layout)?.join(COPY).exists();
    if has_copy && let Some(plan) = Plan::of_host(layout)?.filter(|plan| !plan.link.is_symlink()) {
        plan.carry_out()?;
        eprintln!("causeway: `causeway prepare-downgrade 0.2.0` was not run, so 0.2.0 may not start. {}", plan.loss());
    }
    Ok(())
}

pub(super) fn remove_link(layout: &Layout) -> Result<()> {
    manifests(layout)?.map_or(Ok(()), |folder| files::remove(&Path::new(&folder).join(k8s::LINK_TO_APPLIED)))
}

fn manifests(layout: &Layout) -> Result<Option<String>> {
    Ok(bootstrap::options_of(layout, "agent")?.remove("k8s-manifests"))
}

impl Plan {
    pub(super) fn of_host(layout: &Layout) -> Result<Option<Self>> {
        Self::read(&bootstrap::lib_dir(layout)?, manifests(layout)?.as_deref())
    }

    /// `None` if the host has no objects of either kind. Otherwise some may still be applied before 0.2.0 starts.
    fn read(lib_dir: &Path, manifests: Option<&str>) -> Result<Option<Self>> {
        let copy = lib_dir.join(COPY);
        if manifests.is_none() && !copy.exists() {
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
            match OpenOptions::new().write(true).create_new(true).mode(files::PRIVATE).open(&self.copy) {
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
                created => created?.write_all(NO_OBJECTS.as_bytes())?,
            }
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

    /// Regression: a policy that was applied between the preparation and the way back left its pods open.
    #[test]
    fn the_link_is_there_before_anything_is_applied() {
        let folder = tempfile::tempdir().unwrap();
        let manifests = folder.path().join("manifests");
        let linked = || {
            Plan::read(folder.path(), manifests.to_str()).unwrap().unwrap().carry_out().unwrap();
            std::fs::read_to_string(manifests.join(k8s::LINK_TO_APPLIED)).unwrap()
        };
        assert_eq!(linked(), NO_OBJECTS);
        std::fs::write(folder.path().join(COPY), "applied").unwrap();
        assert_eq!(linked(), "applied");
    }

    #[test]
    fn a_file_that_would_win_over_the_applied_objects_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let manifests = folder.path().join("manifests");
        let read = || Plan::read(folder.path(), manifests.to_str());
        read().unwrap().unwrap().carry_out().unwrap();
        std::fs::write(manifests.join("zz-web.yaml"), "").unwrap();
        read().unwrap().unwrap().carry_out().unwrap();
        std::fs::write(manifests.join("über.yaml"), "").unwrap();
        assert!(read().err().unwrap().to_string().contains("über.yaml"));
    }
}
