//! Keeps the applied objects in force under 0.2.0, which reads only the directory of manifests.
//!
//! That gets a link to the agent's copy of them, so it is never out of date. The copy is one list, and 0.2.0 reads a whole list
//! for each of its items, so many objects are written to a folder instead; likewise if the agent has missed a change. Our agent
//! passes over both. That of 0.3.0 takes them for a user's files, and so misses deletes.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use bootstrap::{Layout, files};
use k8s::APPLIED_FOR_0_2;
use serde::Deserialize;
use serde_json::Value;

use super::losses::Loss;
use crate::commands::objects::store::Store;

const NO_OBJECTS: &str = r#"{"apiVersion":"v1","kind":"List","items":[]}"#;

/// 0.2.0 refuses a larger file. A list may make it read as much.
const MAX_BYTES: usize = 16 << 20;

const FOR_THE_STORE: Duration = Duration::from_secs(10);

pub(super) struct Plan {
    copy: PathBuf,
    places: Places,
    /// By name.
    objects: BTreeMap<String, Value>,
    /// Whether 0.2.0 can read the copy itself.
    can_link: bool,
    /// Why the copy could not be compared with the store.
    doubt: Option<String>,
}

/// Where 0.2.0 finds the objects. Only one of the two is there at a time.
struct Places {
    link: PathBuf,
    folder: PathBuf,
}

#[derive(Deserialize)]
struct List {
    items: Vec<Value>,
}

/// Whether the agent has ever had an applied object.
pub(super) fn has_copy(layout: &Layout) -> Result<bool> {
    Ok(bootstrap::lib_dir(layout)?.join(k8s::APPLIED_COPY).exists())
}

/// Returns whether there was anything to remove.
pub(super) fn remove(layout: &Layout) -> Result<bool> {
    let Some(places) = manifests(layout)?.as_deref().map(Places::below) else { return Ok(false) };
    let was_there = places.are_in_use();
    files::remove(&places.link)?;
    files::remove(&places.folder)?;
    Ok(was_there)
}

fn manifests(layout: &Layout) -> Result<Option<String>> {
    Ok(bootstrap::options_of(layout, "agent")?.remove("k8s-manifests"))
}

/// The objects, and the size of their list.
fn read_copy(copy: &Path) -> Result<(Vec<Value>, usize)> {
    let text = match fs::read(copy) {
        Err(error) if error.kind() == ErrorKind::NotFound => NO_OBJECTS.into(),
        read => read.with_context(|| format!("read {}", copy.display()))?,
    };
    let list: List = serde_json::from_slice(&text).with_context(|| format!("understand {}", copy.display()))?;
    Ok((list.items, text.len()))
}

async fn read_store(layout: &Layout) -> Result<Store> {
    let cluster =
        bootstrap::options_of(layout, "agent")?.remove("cluster-name").context("no file sets cluster-name")?;
    let how = format!("etcd.config={}", layout.store_client().display());
    tokio::time::timeout(FOR_THE_STORE, Store::open(&how, cluster.parse()?)).await.context("it does not answer")?
}

/// The texts of YAML files with these objects.
fn split(objects: &BTreeMap<String, Value>) -> Vec<String> {
    let mut texts: Vec<String> = Vec::new();
    for object in objects.values() {
        let document = format!("---\n{object}\n");
        match texts.last_mut().filter(|text| text.len() + document.len() <= MAX_BYTES) {
            Some(text) => text.push_str(&document),
            None => texts.push(document),
        }
    }
    texts
}

// === impl Plan ===

impl Plan {
    pub(super) async fn of_host(layout: &Layout) -> Result<Option<Self>> {
        let Some(mut plan) = Self::read(&bootstrap::lib_dir(layout)?, manifests(layout)?.as_deref())? else {
            return Ok(None);
        };
        match read_store(layout).await {
            Ok(store) => {
                let copied = plan.objects.clone();
                store.renew(&mut plan.objects);
                plan.can_link &= plan.objects == copied;
            }
            Err(error) => plan.doubt = Some(format!("{error:#}")),
        }
        Ok(Some(plan))
    }

    /// `None` if the host has no objects of either kind. Otherwise some may still be applied before 0.2.0 starts.
    fn read(lib_dir: &Path, manifests: Option<&str>) -> Result<Option<Self>> {
        let copy = lib_dir.join(k8s::APPLIED_COPY);
        if manifests.is_none() && !copy.exists() {
            return Ok(None);
        }
        let manifests =
            manifests.context("nothing is changed: applied policies need a directory, so set k8s-manifests")?;
        let entries = fs::read_dir(manifests).into_iter().flatten().flatten();
        let mut names = entries.map(|entry| entry.file_name());
        let ours = APPLIED_FOR_0_2.as_bytes();
        if let Some(later) = names.find(|name| name.as_bytes() > ours && !name.as_bytes().starts_with(ours)) {
            bail!(
                "nothing is changed: of two objects with one name 0.2.0 takes that of the last file, so rename {manifests}/{} to \
                 come before {APPLIED_FOR_0_2}",
                later.display(),
            );
        }
        let (objects, bytes) = read_copy(&copy)?;
        let can_link = objects.len().saturating_mul(bytes) <= MAX_BYTES;
        let objects = objects.into_iter().map(|object| (k8s::applied_name(&object), object)).collect();
        Ok(Some(Self { copy, places: Places::below(manifests), objects, can_link, doubt: None }))
    }

    pub(super) fn doubt(&self) -> Option<Loss> {
        let why = self.doubt.as_ref()?;
        Some(Loss::of_security(format!(
            "Pods stay open whose policies were applied since this host last reached the store, which cannot be read now: {why}"
        )))
    }

    /// Those that 0.2.0 will find in its directory of manifests: the files' objects, and the applied ones.
    pub(super) fn all_objects(&self) -> Vec<Value> {
        let directory = self.places.link.parent().unwrap_or(Path::new("."));
        let documents = k8s::read_path(directory).into_iter().flat_map(|(_, reading)| reading);
        let mut objects: BTreeMap<String, Value> = documents
            .flat_map(|reading| reading.documents)
            .map(|document| (k8s::applied_name(&document.value), document.value))
            .collect();
        objects.extend(self.objects.clone());
        objects.into_values().collect()
    }

    /// Whether the cluster uses applied objects, or an earlier run must be renewed.
    pub(super) fn is_needed(&self) -> bool {
        !self.objects.is_empty() || self.copy.exists() || self.places.are_in_use()
    }

    pub(super) fn loss(&self) -> Loss {
        let (how, place) = match self.can_link {
            true => ("a link", self.places.link.display()),
            false => ("a copy that only this command and the package renew", self.places.folder.display()),
        };
        Loss::other(format!(
            "`causeway apply` and `delete` no longer reach this host, nor one that joins later. Here the applied objects stay in \
             force through {how}. If another file has one of them too, the status is `degraded` until you remove it from that \
             file. IF YOU INSTALL 0.3.0, remove {place} then: it would keep deleted policies in force"
        ))
    }

    pub(super) fn carry_out(&self) -> Result<()> {
        let Places { link, folder } = &self.places;
        if self.can_link {
            self.make_link().with_context(|| format!("link {} to {}", link.display(), self.copy.display()))?;
            return files::remove(folder);
        }
        self.write_folder()?;
        files::remove(link)
    }

    fn make_link(&self) -> io::Result<()> {
        let link = &self.places.link;
        match OpenOptions::new().write(true).create_new(true).mode(files::PRIVATE).open(&self.copy) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            created => created?.write_all(NO_OBJECTS.as_bytes())?,
        }
        link.parent().map_or(Ok(()), fs::create_dir_all)?;
        if link.symlink_metadata().is_ok() {
            fs::remove_file(link)?;
        }
        std::os::unix::fs::symlink(&self.copy, link)
    }

    /// If the disk is full, the folder of an earlier run stays whole.
    fn write_folder(&self) -> Result<()> {
        let folder = &self.places.folder;
        // No release reads a hidden folder.
        let unfinished = folder.with_file_name(format!(".{APPLIED_FOR_0_2}"));
        files::remove(&unfinished)?;
        files::folder(&unfinished)?;
        for (index, text) in split(&self.objects).iter().enumerate() {
            files::write(&unfinished.join(format!("{index}.yaml")), text, files::PRIVATE)?;
        }
        files::remove(folder)?;
        fs::rename(&unfinished, folder).with_context(|| format!("make {}", folder.display()))
    }
}

// === impl Places ===

impl Places {
    fn below(manifests: &str) -> Self {
        let folder = Path::new(manifests).join(APPLIED_FOR_0_2);
        Self { link: folder.with_added_extension("json"), folder }
    }

    fn are_in_use(&self) -> bool {
        self.link.is_symlink() || self.folder.exists()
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
            fs::read_to_string(manifests.join("zzz-applied-for-0.2.0.json")).unwrap()
        };
        assert_eq!(linked(), NO_OBJECTS);
        fs::write(folder.path().join(k8s::APPLIED_COPY), r#"{"items": [1]}"#).unwrap();
        assert_eq!(linked(), r#"{"items": [1]}"#);
    }

    /// Regression: 0.2.0 refused a list of 17 MB, which opened the pods, and did not get through one of 3,000 objects.
    #[test]
    fn many_or_large_objects_are_documents_in_files_that_0_2_takes() {
        let lib_dir = tempfile::tempdir().unwrap();
        let manifests = lib_dir.path().join("manifests");
        let places = Places::below(manifests.to_str().unwrap());
        for (count, bytes, files) in [(18, 1 << 20, 2), (3000, 200, 1), (3, 200, 0)] {
            let objects = (0..count)
                .map(|index| serde_json::json!({"metadata": {"name": format!("n{index}")}, "text": "x".repeat(bytes)}))
                .collect::<Vec<_>>();
            fs::write(lib_dir.path().join(k8s::APPLIED_COPY), serde_json::json!({"items": objects}).to_string())
                .unwrap();
            Plan::read(lib_dir.path(), manifests.to_str()).unwrap().unwrap().carry_out().unwrap();
            let entries = fs::read_dir(&places.folder).into_iter().flatten();
            let texts: Vec<_> = entries.map(|entry| fs::read_to_string(entry.unwrap().path()).unwrap()).collect();
            assert_eq!((texts.len(), places.link.exists()), (files, files == 0));
            assert!(texts.iter().all(|text| text.len() <= MAX_BYTES));
            assert!(files == 0 || texts.concat().matches("---\n{").count() == count);
        }
    }

    #[test]
    fn a_file_that_would_win_over_the_applied_objects_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let manifests = folder.path().join("manifests");
        let read = || Plan::read(folder.path(), manifests.to_str());
        read().unwrap().unwrap().carry_out().unwrap();
        fs::write(manifests.join("zz-web.yaml"), "").unwrap();
        read().unwrap().unwrap().carry_out().unwrap();
        fs::write(manifests.join("über.yaml"), "").unwrap();
        assert!(read().err().unwrap().to_string().contains("über.yaml"));
    }
}
