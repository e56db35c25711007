//! A Debian package and a tar archive of a folder, made by dpkg-deb and tar.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::glibc::Needs;
use super::tree::FOLDERS;
use crate::arch::Arch;
use crate::repo;

/// How much time to spend on a smaller file.
#[derive(Clone, Copy)]
pub(super) enum Compression {
    /// Little: for a test, which installs the package only once.
    None,
    /// Much. The Debian package uses xz, which every dpkg can read. Ubuntu's dpkg-deb would choose zstd,
    /// which Debian 11 does not know.
    Small,
}

/// Makes an archive that is unpacked in `/`.
pub(super) fn tar(tree: &Path, output: &Path, version: &str, arch: Arch, compression: Compression) -> Result<PathBuf> {
    let archive = output.join(format!("causeway-{version}-linux-{arch}.tar.gz"));
    // Add only files and our own empty folders. With other folders, tar would change the mode of the host's /usr, and
    // replace a symbolic link to a folder by a folder.
    repo::run(
        Command::new("tar")
            .arg(match compression {
                Compression::None => "--use-compress-program=gzip -1",
                Compression::Small => "--use-compress-program=gzip -9",
            })
            .args(["--create", "--owner=root:0", "--group=root:0", "--no-recursion", "--file"])
            .arg(&archive)
            .arg("--directory")
            .arg(tree)
            .args(names(tree)?)
            .args(FOLDERS.map(|(folder, _)| folder)),
    )?;
    Ok(archive)
}

/// Makes a package for dpkg. Adds its control files to the folder.
pub(super) fn deb(
    tree: &Path,
    output: &Path,
    version: &str,
    arch: Arch,
    needs: Needs,
    compression: Compression,
) -> Result<PathBuf> {
    let files = names(tree)?;
    let from = repo::root().join("deploy/debian");
    let control = tree.join("DEBIAN");
    fs::create_dir_all(&control).with_context(|| format!("make {}", control.display()))?;
    for script in ["preinst", "postinst", "prerm", "postrm"] {
        fs::copy(from.join(script), control.join(script)).with_context(|| format!("copy {script}"))?;
    }
    let size = files.iter().filter_map(|file| fs::metadata(tree.join(file)).ok()).map(|file| file.len()).sum::<u64>();
    let about = fs::read_to_string(from.join("control")).context("read deploy/debian/control")?;
    let about = about
        .replace("@VERSION@", version)
        .replace("@ARCH@", &arch.to_string())
        .replace("@SIZE@", &size.div_ceil(1024).to_string())
        .replace("@DEPENDS@", &needs.packages());
    let options: String = files.iter().filter(|file| file.starts_with("etc/")).map(|it| format!("/{it}\n")).collect();
    let sums = repo::output(Command::new("md5sum").current_dir(tree).args(&files))?;
    for (name, text) in [("control", about), ("conffiles", options), ("md5sums", sums)] {
        fs::write(control.join(name), text).with_context(|| format!("write {name} of the package"))?;
    }
    let package = output.join(format!("causeway_{version}_{arch}.deb"));
    let compression: &[&str] = match compression {
        Compression::None => &["-Znone"],
        Compression::Small => &["-Zxz"],
    };
    repo::run(Command::new("chmod").args(["-R", "u=rwX,go=rX"]).arg(&control))?;
    repo::output(
        Command::new("dpkg-deb").args(compression).args(["--root-owner-group", "--build"]).arg(tree).arg(&package),
    )?;
    Ok(package)
}

/// The paths of all files in the folder, relative to it.
fn names(tree: &Path) -> Result<Vec<String>> {
    let below =
        |file: PathBuf| Ok(file.strip_prefix(tree).context("a file of a folder lies in it")?.display().to_string());
    repo::files(tree)?.into_iter().map(below).collect()
}
