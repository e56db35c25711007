//! Lists and reads the files of a manifest directory.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, Metadata};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::Text;

/// Size limit for a manifest. Kubernetes accepts objects of up to 1.5 MiB, and a file may have several.
const MAX_FILE: u64 = 16 << 20;

/// Limit of nested directories: links may form a circle.
const MAX_DEPTH: usize = 16;

/// The endings that `kubectl` reads.
const EXTENSIONS: [&str; 3] = ["yaml", "yml", "json"];

/// How the name of the link or folder begins from which release 0.2.0 reads the applied objects. It takes an object from the last file that has it.
pub const APPLIED_FOR_0_2: &str = "zzz-applied-for-0.2.0";

/// How much of another file is read to find out whether it is a manifest.
const SAMPLE_BYTES: u64 = 64 << 10;

/// The content of a directory.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Listing {
    /// Manifests by relative path.
    pub(crate) files: BTreeMap<Arc<str>, Stamp>,
    /// Other files.
    pub(crate) others: BTreeMap<Arc<str>, Stamp>,
    /// Subdirectories that cannot be read, with the reason. Their files are unknown.
    pub(crate) closed: BTreeMap<Arc<str>, String>,
}

/// File metadata that changes with every write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stamp {
    device: u64,
    inode: u64,
    size: u64,
    changed: (i64, i64),
    modified: (i64, i64),
}

/// Lists a directory recursively. Hidden files and backup files of editors are left out.
pub(crate) fn list(root: &Path) -> io::Result<Listing> {
    let mut listing = Listing::default();
    let mut above = BTreeSet::new();
    walk(root, "", 0, &mut above, &mut listing)?;
    Ok(listing)
}

fn walk(
    folder: &Path,
    prefix: &str,
    depth: usize,
    above: &mut BTreeSet<(u64, u64)>,
    listing: &mut Listing,
) -> io::Result<()> {
    let own = fs::metadata(folder).map(|own| (own.dev(), own.ino()))?;
    if !above.insert(own) {
        return Ok(());
    }
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if is_aside(&name) {
            continue;
        }
        // The file may have been deleted since the directory was read.
        let Ok(metadata) = fs::metadata(&path) else { continue };
        let name: Arc<str> = format!("{prefix}{name}").into();
        if !metadata.is_dir() {
            let files = if is_manifest(&path) { &mut listing.files } else { &mut listing.others };
            files.insert(name, Stamp::new(&metadata));
        } else if depth >= MAX_DEPTH {
            listing.closed.insert(name, format!("more than {MAX_DEPTH} folders within folders"));
        } else if let Err(error) = walk(&path, &format!("{name}/"), depth + 1, above, listing) {
            listing.closed.insert(name, error.to_string());
        }
    }
    above.remove(&own);
    Ok(())
}

/// Whether a path has the extension of a manifest, in any case.
pub(crate) fn is_manifest(path: &Path) -> bool {
    let ending = path.extension().and_then(|ending| ending.to_str()).map(str::to_lowercase);
    ending.is_some_and(|ending| EXTENSIONS.contains(&ending.as_str()))
}

/// Whether it is a hidden file, as in mounted ConfigMaps, a backup file of an editor, or meant for another release.
pub(crate) fn is_aside(name: &str) -> bool {
    name.starts_with(['.', '#']) || name.ends_with('~') || name.starts_with(APPLIED_FOR_0_2)
}

/// Reads a manifest. The error is a message for the user.
pub(crate) fn read(path: &Path) -> Result<Text, String> {
    let meta = fs::metadata(path).map_err(|error| error.to_string())?;
    if !meta.is_file() {
        return Err("not a regular file".to_owned());
    }
    read_stream(path)
}

/// Like [`read`], and it also waits for the end of a pipe.
pub(crate) fn read_stream(path: &Path) -> Result<Text, String> {
    let bytes = read_up_to(path, MAX_FILE + 1).map_err(|error| error.to_string())?;
    if bytes.len() as u64 > MAX_FILE {
        return Err(format!("more than {MAX_FILE} bytes: split the file"));
    }
    let (text, is_whole) = runtime::text_with_gaps(bytes);
    Ok(Text { text, is_whole })
}

/// Whether a file without the extension of a manifest looks like one.
pub(crate) fn holds_objects(path: &Path) -> bool {
    let is_file = fs::metadata(path).is_ok_and(|metadata| metadata.is_file());
    let Some(bytes) = is_file.then(|| read_up_to(path, SAMPLE_BYTES).ok()).flatten() else { return false };
    let (text, _) = runtime::text_with_gaps(bytes);
    let has = |field: &str| text.lines().any(|line| line.trim_start_matches(['{', ' ', '"']).starts_with(field));
    has("apiVersion") && has("kind")
}

fn read_up_to(path: &Path, bytes: u64) -> io::Result<Vec<u8>> {
    let mut read = Vec::new();
    fs::File::open(path)?.take(bytes).read_to_end(&mut read)?;
    Ok(read)
}

/// The relative name of a path in the directory.
pub(crate) fn name(root: &Path, path: &Path) -> Option<Arc<str>> {
    let relative: PathBuf = path.strip_prefix(root).ok()?.to_owned();
    let is_plain = relative.components().all(|part| !is_aside(&part.as_os_str().to_string_lossy()));
    (is_plain && is_manifest(path)).then(|| relative.to_string_lossy().into())
}

// === impl Stamp ===

impl Stamp {
    pub(crate) fn new(metadata: &Metadata) -> Self {
        Self {
            device: metadata.dev(),
            inode: metadata.ino(),
            size: metadata.size(),
            changed: (metadata.ctime(), metadata.ctime_nsec()),
            modified: (metadata.mtime(), metadata.mtime_nsec()),
        }
    }

    /// Whether the file may change again within the same tick of the file system's clock.
    pub(crate) fn is_fresh(&self, now_secs: i64) -> bool {
        self.changed.0 >= now_secs - 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endings_and_folders_make_no_difference() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        fs::create_dir_all(path("policies/more")).unwrap();
        fs::create_dir_all(path("..data")).unwrap();
        for name in ["a.YAML", "b.yml", "policies/more/c.Json", "..data/d.yaml", ".e.yaml", "f.yaml~", "g.yaml.txt"] {
            fs::write(path(name), "apiVersion: v1\nkind: Pod\n").unwrap();
        }
        fs::write(path("notes.txt"), "the kind of notes\n").unwrap();
        std::os::unix::fs::symlink(folder.path(), path("policies/circle")).unwrap();
        let listing = list(folder.path()).unwrap();
        assert_eq!(
            listing.files.keys().map(|name| &**name).collect::<Vec<_>>(),
            ["a.YAML", "b.yml", "policies/more/c.Json"]
        );
        let left_out = listing.others.keys().filter(|name| holds_objects(&path(name)));
        assert_eq!(left_out.map(|name| &**name).collect::<Vec<_>>(), ["g.yaml.txt"]);
        assert_eq!(name(folder.path(), &path("policies/more/c.Json")).as_deref(), Some("policies/more/c.Json"));
        assert_eq!(name(folder.path(), &path("..data/d.yaml")), None);
        assert!(list(&path("gone")).is_err());
    }

    #[test]
    fn files_are_read_as_editors_save_them() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a.yaml");
        fs::write(&path, b"\xef\xbb\xbf# \xfc\na: 1").unwrap();
        assert_eq!(read(&path), Ok(Text { text: "# \u{fffd}\na: 1".to_owned(), is_whole: false }));
        fs::File::create(&path).unwrap().set_len(MAX_FILE + 1).unwrap();
        assert!(read(&path).unwrap_err().contains("split the file"));
        assert_eq!(read(folder.path()), Err("not a regular file".to_owned()));
    }
}
