//! `cargo xtask package`: a Debian package and a tar archive of everything that a host needs.
//!
//! Parts that are the same in every package are in `deploy/`: `root/` has the files as they are installed, `debian/`
//! the files for dpkg. The rest is built, or printed by the binary itself.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::{arch, repo};

mod archive;
pub(crate) mod binaries;
mod glibc;
pub(crate) mod notices;
mod plugin;
mod tree;

/// What is packaged.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Package the debug binaries, which must be built already. They need the C library of this machine: for tests
    #[arg(long, conflicts_with = "arch")]
    debug: bool,
    #[command(flatten)]
    architectures: arch::Choice,
    /// The package's version [default: that of the workspace]
    #[arg(long, default_value = env!("CARGO_PKG_VERSION"), hide_default_value = true, value_parser = version)]
    version: String,
    /// Folder for the package and the archive [default: target/package]
    #[arg(long)]
    output: Option<PathBuf>,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    let output = args.output.clone().unwrap_or_else(|| repo::target().join("package"));
    if args.debug {
        return write(&binaries::debug(), &output, &args.version, archive::Compression::None);
    }
    args.architectures.list().try_for_each(|arch| release(arch, &output, &args.version))
}

/// Builds the package and the archive of one architecture.
pub(crate) fn release(arch: arch::Arch, output: &Path, version: &str) -> Result<()> {
    write(&binaries::release(arch)?, output, version, archive::Compression::Small)
}

fn write(built: &binaries::Binaries, output: &Path, version: &str, compression: archive::Compression) -> Result<()> {
    std::fs::create_dir_all(output).with_context(|| format!("make {}", output.display()))?;
    let staged = output.join(format!("causeway-{version}"));
    let needs = tree::lay_out(built, &staged)?;
    for file in [
        archive::tar(&staged, output, version, built.arch, compression)?,
        archive::deb(&staged, output, version, built.arch, needs, compression)?,
    ] {
        let size = std::fs::metadata(&file).with_context(|| format!("look at {}", file.display()))?.len();
        println!("{} ({:.1} MB)", file.display(), size as f64 / 1e6);
    }
    std::fs::remove_dir_all(&staged).with_context(|| format!("remove {}", staged.display()))
}

/// A version as Debian writes it, which is also safe in a file's name.
fn version(text: &str) -> Result<String, String> {
    let allowed = |c: char| c.is_ascii_alphanumeric() || ".+~-".contains(c);
    if text.starts_with(|c: char| c.is_ascii_digit()) && text.chars().all(allowed) {
        return Ok(text.to_owned());
    }
    Err("a version begins with a digit and has letters, digits and .+~- only, such as 0.2.0~rc1".to_owned())
}

#[cfg(test)]
mod tests {
    /// The version becomes part of a path, so it must not contain a slash.
    #[test]
    fn a_version_is_one_that_dpkg_takes() {
        for (text, taken) in [("0.1.0", true), ("1.2~rc1+git3-1", true), ("", false), ("v1", false), ("1/../..", false)]
        {
            assert_eq!(super::version(text).is_ok(), taken, "{text:?}");
        }
    }
}
