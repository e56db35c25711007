//! Reads and prints the files that people carry from one cluster to the other.

use std::fs::{File, Permissions};
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use bootstrap::files::PRIVATE;
use cli_support::output::{print, visible};
use clustermesh::Own;

use crate::connect::read;

/// A file of the other cluster, and how far it is checked.
#[derive(clap::Args)]
pub(super) struct CarriedFile {
    /// The file that the other cluster printed; - reads standard input
    file: PathBuf,
    /// Refuse the file unless it has this fingerprint, which the command that wrote it has shown
    #[arg(long)]
    fingerprint: Option<String>,
    /// Check the file and show its fingerprint, but change nothing
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Do not check that the other cluster is reachable, and do not wait for it
    #[arg(long)]
    pub(super) no_check: bool,
}

// === impl CarriedFile ===

impl CarriedFile {
    pub(super) fn read(&self) -> Result<String> {
        read(&self.file, peering::MAX_BYTES as u64).with_context(|| format!("read {}", self.file.display()))
    }

    pub(super) fn unusable(&self) -> String {
        format!("{} cannot be used", self.file.display())
    }

    /// Shows whose file it claims to be, with its fingerprint, and compares that with the expected one.
    pub(super) fn compare(&self, kind: &str, from: &Own, endpoints: &[String], fingerprint: &str) -> Result<()> {
        eprintln!("The {kind} is from cluster {}, id {}, at {}.", from.name, from.id, visible(&endpoints.join(", ")));
        eprintln!("Fingerprint of the {kind}: {fingerprint}");
        let Some(expected) = &self.fingerprint else {
            eprintln!(
                "Compare it with the one shown in {0}. If they differ, run `causeway clustermesh disconnect {0}`.",
                from.name
            );
            return Ok(());
        };
        let digits = |text: &str| text.to_lowercase().replace(['-', ' ', ':'], "");
        ensure!(
            digits(expected) == digits(fingerprint),
            "nothing was changed: the {kind} does not have the fingerprint {expected}; it is another file, or was changed"
        );
        Ok(())
    }
}

/// Prints a file. If standard output is a file, only its owner can read it from now on, whatever the shell's umask.
pub(super) fn print_privately(text: &str) -> Result<()> {
    let output = File::from(std::io::stdout().as_fd().try_clone_to_owned()?);
    if output.metadata()?.is_file()
        && let Err(error) = output.set_permissions(Permissions::from_mode(PRIVATE))
    {
        eprintln!("warning: cannot make the output private to its owner: {error}");
    }
    print(text)
}
