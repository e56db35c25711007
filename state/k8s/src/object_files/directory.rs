//! Reads the files of a volume, and makes a directory equal to a set of files.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::Path;

/// The content of each file, by name.
pub(super) type Files = BTreeMap<String, Vec<u8>>;

/// The file with authorities. Each object may add some.
const AUTHORITIES: &str = "ca.crt";

/// The files of a directory, without hidden ones.
pub(super) fn read(directory: &Path) -> io::Result<Files> {
    let mut files = Files::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if is_plain(&name) && entry.path().is_file() {
            files.insert(name, fs::read(entry.path())?);
        }
    }
    Ok(files)
}

/// The files of all objects. Of two with one name the first one counts, unless they are authorities.
pub(super) fn join<'a>(objects: impl Iterator<Item = &'a Files>) -> Files {
    let mut all = Files::new();
    for (name, content) in objects.flatten().filter(|(name, _)| is_plain(name)) {
        match all.get_mut(name) {
            Some(there) if name == AUTHORITIES => there.extend([b"\n", &content[..]].concat()),
            Some(_) => {}
            None => drop(all.insert(name.clone(), content.clone())),
        }
    }
    all
}

/// Writes the files that differ. Others are removed only if the set `is_complete`.
pub(super) fn write(directory: &Path, files: &Files, is_complete: bool) -> io::Result<()> {
    let there = read(directory)?;
    let mut changed: Vec<_> = files.iter().filter(|(name, content)| there.get(*name) != Some(content)).collect();
    // Certificates and keys come before the files that name them, and those have no extension.
    changed.sort_by_key(|(name, _)| !name.contains('.'));
    for (name, content) in changed {
        // A mesh has thousands of them, and the API server has them all.
        atomic_file::write_without_sync(&directory.join(name), content, atomic_file::PRIVATE)?;
    }
    let mut gone = there.keys().filter(|name| is_complete && !files.contains_key(*name));
    gone.try_for_each(|name| fs::remove_file(directory.join(name)))
}

fn is_plain(name: &str) -> bool {
    !name.is_empty() && !name.starts_with('.') && !name.contains('/')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(pairs: &[(&str, &str)]) -> Files {
        pairs.iter().map(|(name, text)| ((*name).to_owned(), text.as_bytes().to_vec())).collect()
    }

    #[test]
    fn authorities_are_joined_and_nothing_goes_before_every_object_is_known() {
        let folder = tempfile::tempdir().unwrap();
        let objects = [files(&[("ca.crt", "ours"), ("west", "1")]), files(&[("ca.crt", "theirs"), ("../up", "x")])];
        write(folder.path(), &join(objects.iter()), true).unwrap();
        assert_eq!(read(folder.path()).unwrap(), files(&[("ca.crt", "ours\ntheirs"), ("west", "1")]));
        let north = files(&[("north", "2")]);
        write(folder.path(), &north, false).unwrap();
        assert_eq!(read(folder.path()).unwrap().len(), 3);
        write(folder.path(), &north, true).unwrap();
        assert_eq!(read(folder.path()).unwrap(), north);
    }
}
