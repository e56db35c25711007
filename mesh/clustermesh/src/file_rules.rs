//! Refuses client files and certificates that somebody else could have changed, or that are no files.
//!
//! Links are normal: every file of a mounted Secret is one, to a hidden folder beside it.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};

use model::ClusterName;

use crate::{Directory, Strictness};

#[derive(Debug, thiserror::Error)]
enum UnsafeFile {
    #[error("{0} is a pipe, a socket or a device: replace it by a file")]
    Special(PathBuf),
    #[error("everybody may write to {0}: run `chmod o-w {0}`")]
    Writable(PathBuf),
    #[error("{0} has `..` in it, which --clustermesh-check-files=strict refuses: write the path without")]
    Parent(PathBuf),
    #[error(
        "{0} is a link to {1}, outside of its directory, which --clustermesh-check-files=strict refuses: copy the file"
    )]
    Link(PathBuf, PathBuf),
}

/// Reads a directory of client files. Clusters with an unsafe file keep what they had.
///
/// # Errors
///
/// When the directory cannot be listed, or to read it would block.
pub(crate) fn read(path: &Path, own: &ClusterName, level: Strictness) -> io::Result<Directory> {
    let mut refused = Vec::new();
    for file in fs::read_dir(path)? {
        let file = file?.path();
        let Err(why) = check(&file, Strictness::Off) else { continue };
        if file.extension().is_some_and(|extension| extension == "cidrs") {
            return Err(io::Error::other(why));
        }
        let cluster = file.file_name().and_then(|name| ClusterName::try_new(name.to_str()?).ok());
        refused.extend(cluster.map(|cluster| (cluster, why)));
    }
    let mut found = Directory::read(path, own)?;
    for (cluster, remote) in &found.remotes {
        let config = &remote.config;
        let own_files = [path.join(cluster.as_str()), path.join(format!("{cluster}.cidrs"))];
        let named = [&config.trusted_ca_file, &config.ca_file, &config.cert_file, &config.key_file];
        let mut files = own_files.iter().chain(named.into_iter().flatten());
        refused.extend(files.find_map(|file| check(file, level).err()).map(|why| (cluster.clone(), why)));
    }
    for (cluster, why) in refused {
        found.remotes.remove(&cluster);
        found.problems.insert(cluster.to_string(), why.to_string());
        found.keep.push(cluster);
    }
    Ok(found)
}

/// A file that is missing passes: whoever needs it reports that.
fn check(path: &Path, level: Strictness) -> Result<(), UnsafeFile> {
    let Ok(metadata) = fs::metadata(path) else { return Ok(()) };
    if !metadata.is_file() && !metadata.is_dir() {
        return Err(UnsafeFile::Special(path.to_owned()));
    }
    if level != Strictness::Off && metadata.mode() & 0o002 != 0 {
        return Err(UnsafeFile::Writable(path.to_owned()));
    }
    if level != Strictness::Strict {
        return Ok(());
    }
    if path.components().any(|part| part == Component::ParentDir) {
        return Err(UnsafeFile::Parent(path.to_owned()));
    }
    let directory = path.parent().and_then(|parent| parent.canonicalize().ok());
    match (directory, path.canonicalize()) {
        (Some(directory), Ok(target)) if !target.starts_with(&directory) => {
            Err(UnsafeFile::Link(path.to_owned(), target))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_mounted_secret_passes_every_check_and_another_link_only_the_default() {
        let folder = tempfile::tempdir().unwrap();
        let (mesh, text) = (folder.path().join("mesh"), "endpoints: [\"http://127.0.0.1:1\"]\n");
        fs::create_dir_all(mesh.join("..2026_01_01")).unwrap();
        fs::write(mesh.join("..2026_01_01/west"), text).unwrap();
        symlink("..2026_01_01", mesh.join("..data")).unwrap();
        symlink("..data/west", mesh.join("west")).unwrap();
        fs::write(folder.path().join("elsewhere"), text).unwrap();
        symlink("../elsewhere", mesh.join("north")).unwrap();
        let usable = |level| {
            let found = read(&mesh, &"east".parse().unwrap(), level).unwrap();
            found.remotes.keys().map(ToString::to_string).collect::<Vec<_>>()
        };
        assert_eq!(usable(Strictness::On), ["north", "west"]);
        assert_eq!(usable(Strictness::Strict), ["west"]);
    }
}
