//! Copies of the last valid objects of each file. With them an object that is now invalid stays in force after a
//! restart.
//!
//! There is one copy for each manifest, in a directory that only the agent uses. If a copy cannot be written or read,
//! only this protection is lost.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::excerpt::harmless;
use crate::kinds::is_namespaced;
use crate::{Document, ObjectKey};

/// Version of the format below.
const VERSION: u32 = 1;

/// The directory with the copies.
pub(crate) struct Copies(PathBuf);

#[derive(Serialize, Deserialize, PartialEq)]
#[serde(rename_all = "kebab-case")]
struct Copy {
    version: u32,
    file: String,
    objects: Vec<Kept>,
}

#[derive(Serialize, Deserialize, PartialEq, Clone)]
struct Kept {
    line: u32,
    object: Value,
}

// === impl Copies ===

impl Copies {
    pub(crate) fn open(folder: &Path) -> io::Result<Self> {
        runtime::Folder::State.make(folder).map_err(io::Error::other)?;
        Ok(Self(folder.to_owned()))
    }

    /// The documents of a file when they were last valid.
    pub(crate) fn load(&self, file: &Arc<str>) -> Vec<Document> {
        let kept = self.read(file).into_iter().flat_map(|copy| copy.objects);
        kept.map(|kept| Document::kept(Arc::clone(file), kept.line, kept.object)).collect()
    }

    /// Saves the objects of a file that are in force: those in its current text, and the earlier versions of the
    /// objects in `held`.
    pub(crate) fn save(
        &self,
        file: &Arc<str>,
        documents: &[Document],
        in_force: &BTreeSet<ObjectKey>,
        held: &BTreeSet<ObjectKey>,
    ) {
        let (before, in_force, held) = (self.read(file), names(in_force), names(held));
        let mut objects = Vec::new();
        if !held.is_empty() {
            let kept = before.iter().flat_map(|copy| &copy.objects);
            objects.extend(kept.filter(|kept| held.contains(&name_of(&kept.object))).cloned());
        }
        for document in documents.iter().filter(|document| in_force.contains(&name_of(&document.value))) {
            // The environment of a pod may contain passwords, and the agent does not need it.
            let is_pod = document.value["kind"] == "Pod";
            let object = if is_pod { harmless("Pod", &document.value) } else { document.value.clone() };
            objects.push(Kept { line: document.line, object });
        }
        let copy = Copy { version: VERSION, file: file.to_string(), objects };
        if before.as_ref() == Some(&copy) {
            return;
        }
        let done = match copy.objects.is_empty() {
            true => return self.remove(file),
            false => serde_json::to_vec(&copy).map_err(io::Error::other).and_then(|text| self.write(file, &text)),
        };
        if let Err(error) = done {
            tracing::warn!(%file, %error, "no copy of the valid objects: they would not outlive a restart if the file breaks");
        }
    }

    pub(crate) fn remove(&self, file: &str) {
        fs::remove_file(self.path(file)).ok();
    }

    /// Removes copies of files that are gone.
    pub(crate) fn retain(&self, files: impl Iterator<Item = Arc<str>>) {
        let kept: BTreeSet<PathBuf> = files.map(|file| self.path(&file)).collect();
        for entry in fs::read_dir(&self.0).into_iter().flatten().flatten() {
            if !kept.contains(&entry.path()) {
                fs::remove_file(entry.path()).ok();
            }
        }
    }

    fn read(&self, file: &str) -> Option<Copy> {
        let copy: Copy = serde_json::from_slice(&fs::read(self.path(file)).ok()?).ok()?;
        (copy.version == VERSION && copy.file == file).then_some(copy)
    }

    fn write(&self, file: &str, text: &[u8]) -> io::Result<()> {
        atomic_file::write(&self.path(file), text, atomic_file::PRIVATE)
    }

    /// The name of a copy: a hash, because the path of a manifest may be too long.
    fn path(&self, file: &str) -> PathBuf {
        let hash = HEXLOWER.encode(&Sha256::digest(file)[..16]);
        self.0.join(hash).with_extension("json")
    }
}

/// Kind, namespace and name of each key, to look objects up. One file may have tens of thousands.
fn names(keys: &BTreeSet<ObjectKey>) -> BTreeSet<[&str; 3]> {
    keys.iter().map(|key| [key.kind, &key.namespace, &key.name]).collect()
}

pub(crate) fn name_of(object: &Value) -> [&str; 3] {
    let fields = [&object["kind"], &object["metadata"]["namespace"], &object["metadata"]["name"]];
    match fields.map(|field| field.as_str().unwrap_or_default()) {
        [kind, _, name] if !is_namespaced(kind) => [kind, "", name],
        [kind, "", name] => [kind, "default", name],
        whole => whole,
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;
    use crate::{Text, read};

    #[test]
    fn valid_objects_are_kept_without_what_nobody_reads() {
        let folder = tempfile::tempdir().unwrap();
        let copies = Copies::open(&folder.path().join("manifests")).unwrap();
        let file: Arc<str> = "shop/a.yaml".into();
        let pod = "apiVersion: v1\nkind: Pod\nmetadata: {name: a}\nspec: {containers: [{env: [{value: hunter}]}]}\n";
        let other = "---\napiVersion: v1\nkind: Secret\nmetadata: {name: a}\ndata: {x: hunter}\n";
        let documents = read(&file, &Text { text: format!("{pod}{other}"), is_whole: true }).documents;
        let key = ObjectKey { kind: "Pod", namespace: "default".into(), name: "a".into() };
        let (in_force, held): (BTreeSet<_>, BTreeSet<_>) = ([key].into(), BTreeSet::new());
        copies.save(&file, &documents, &in_force, &held);
        let path = copies.path(&file);
        let text = fs::read_to_string(&path).unwrap();
        assert!(!text.contains("hunter") && fs::metadata(&path).unwrap().permissions().mode() & 0o777 == 0o600);
        assert_eq!(copies.load(&file).len(), 1);

        // The object is refused now, and its earlier version stays in force.
        copies.save(&file, &[], &in_force, &in_force);
        assert_eq!(copies.load(&file)[0].value["metadata"]["name"], "a");
        copies.retain([Arc::clone(&file)].into_iter());
        assert_eq!(copies.load(&file).len(), 1);
        fs::write(&path, "{\"version\":1").unwrap();
        assert!(copies.load(&file).is_empty(), "a torn copy is none");
        copies.retain(std::iter::empty());
        assert!(!path.exists());
    }
}
