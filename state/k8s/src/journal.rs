//! The objects that an agent has read from the API server, for a successor that starts while the server is away.
//!
//! A journal that is behind the kernel would take a policy out of force, so none may be left:
//!
//! - A change is appended before it takes effect. If that fails, the journal is removed.
//! - Nothing waits for the disk, so a journal counts only in the boot that has written it.
//! - It lies among the copies of `last_valid`, where earlier releases remove every file that they do not know.
//!
//! The first line says for whom it is. Each other line is `KIND/NAME`, a tab, and the object as JSON, or nothing for a delete.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, BufWriter, ErrorKind, Write};
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::WatchedKind;
use crate::excerpt::harmless;

const VERSION: u32 = 1;
const FILE: &str = "journal";
/// The file is compacted when it has doubled and grown by this much, so each byte is copied about twice.
const MIN_GROWTH_BYTES: u64 = 4 << 20;

/// Where a journal is, and whose.
pub(crate) struct Place {
    path: PathBuf,
    /// Where the next one grows until all kinds are listed.
    draft: PathBuf,
    header: String,
}

/// A journal that is being written.
pub(crate) struct Journal {
    path: PathBuf,
    header: String,
    /// `None` once a write has failed.
    file: Option<BufWriter<File>>,
    compact_at_bytes: u64,
}

// === impl Place ===

impl Place {
    pub(crate) fn new(copies: &Path, boot_id: &str, kinds: &[WatchedKind]) -> Self {
        let selections: Vec<String> = kinds.iter().map(WatchedKind::selection).collect();
        let header = format!("{VERSION} {boot_id} {}\n", selections.join(" "));
        Self { path: copies.join(FILE), draft: copies.with_extension("next-journal"), header }
    }

    /// The objects of the last run, by name. Each is parsed only when it is asked for, because JSON values are large.
    pub(crate) fn read(&self) -> io::Result<impl Iterator<Item = io::Result<(String, Value)>> + use<>> {
        let objects = latest(&self.path, &self.header)?;
        Ok(objects.into_iter().map(|(name, text)| Ok((name, serde_json::from_str(&text)?))))
    }

    /// Begins the next journal. That of the last run stays until [`Journal::take_place`].
    pub(crate) fn begin(&self) -> Journal {
        let mut journal =
            Journal { path: self.draft.clone(), header: self.header.clone(), file: None, compact_at_bytes: 0 };
        let written = journal.rewrite(&BTreeMap::new());
        journal.check(written);
        journal
    }
}

// === impl Journal ===

impl Journal {
    /// Appends an object, or its delete.
    pub(crate) fn append(&mut self, name: &str, object: Option<&Value>) {
        let Some(file) = &mut self.file else { return };
        let written = write_change(file, name, object);
        self.check(written);
    }

    /// Call it before what was appended takes effect.
    pub(crate) fn flush(&mut self) {
        let flushed = self.flush_and_compact();
        self.check(flushed);
    }

    /// Replaces the journal of the last run.
    pub(crate) fn take_place(&mut self, place: &Place) {
        fs::remove_file(&place.path).ok();
        self.flush();
        if self.file.is_some() {
            let renamed = fs::rename(&self.path, &place.path);
            self.check(renamed);
            self.path.clone_from(&place.path);
        }
    }

    fn flush_and_compact(&mut self) -> io::Result<()> {
        let Some(file) = &mut self.file else { return Ok(()) };
        file.flush()?;
        if file.get_ref().metadata()?.len() > self.compact_at_bytes {
            self.rewrite(&latest(&self.path, &self.header)?)?;
        }
        Ok(())
    }

    fn rewrite(&mut self, objects: &BTreeMap<String, String>) -> io::Result<()> {
        let mut content = self.header.clone();
        for (name, text) in objects {
            content.extend([name, "\t", text, "\n"]);
        }
        atomic_file::write_without_sync(&self.path, &content, atomic_file::PRIVATE)?;
        self.file = Some(BufWriter::new(File::options().append(true).open(&self.path)?));
        self.compact_at_bytes = 2 * content.len() as u64 + MIN_GROWTH_BYTES;
        Ok(())
    }

    fn check(&mut self, result: io::Result<()>) {
        let Err(error) = result else { return };
        let path = self.path.display();
        tracing::warn!(%path, %error, "cannot save Kubernetes objects: the next agent will need the API server");
        self.file = None;
        fs::remove_file(&self.path).ok();
    }
}

fn write_change(file: &mut impl Write, name: &str, object: Option<&Value>) -> io::Result<()> {
    if name.contains(['\t', '\n']) {
        return Err(invalid("the name of an object has a tab or a line break"));
    }
    write!(file, "{name}\t")?;
    if let Some(object) = object {
        serde_json::to_writer(&mut *file, &without_passwords(object))?;
    }
    file.write_all(b"\n")
}

/// The environment and the arguments of a pod may have some.
fn without_passwords(object: &Value) -> Cow<'_, Value> {
    if object["kind"] != "Pod" {
        return Cow::Borrowed(object);
    }
    let mut pod = object.clone();
    pod["spec"] = harmless("Pod", object)["spec"].take();
    if let Some(annotations) = pod.pointer_mut("/metadata/annotations").and_then(Value::as_object_mut) {
        annotations.remove("kubectl.kubernetes.io/last-applied-configuration");
    }
    Cow::Owned(pod)
}

/// The last text of each object that was not deleted.
fn latest(path: &Path, header: &str) -> io::Result<BTreeMap<String, String>> {
    let mut file = BufReader::new(File::open(path)?);
    let mut line = Vec::new();
    file.read_until(b'\n', &mut line)?;
    if line != header.as_bytes() {
        return Err(invalid("they are of another boot, or of other options"));
    }
    let mut objects = BTreeMap::new();
    loop {
        line.clear();
        file.read_until(b'\n', &mut line)?;
        // A line without its end has never taken effect.
        let Some(change) = line.strip_suffix(b"\n") else { return Ok(objects) };
        match str::from_utf8(change).ok().and_then(|change| change.split_once('\t')) {
            Some((name, "")) => objects.remove(name),
            Some((name, text)) => objects.insert(name.to_owned(), text.to_owned()),
            None => return Err(invalid("a line is damaged")),
        };
    }
}

fn invalid(why: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why)
}

#[cfg(test)]
mod tests;
