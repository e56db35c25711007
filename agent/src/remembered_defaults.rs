//! Finds out whose defaults this installation has, and remembers that in `--lib-dir`.
//!
//! Releases before 0.4.0 remembered nothing, so what they left behind must tell.

use std::io::ErrorKind;
use std::path::Path;

use anyhow::{Context, Result};
use model::{Defaults, Release};

use crate::{Args, registration};

/// What the node shows of its past.
#[derive(Clone, Copy, Default)]
struct Traces {
    remembered: Option<Release>,
    /// The programs in the kernel are those of 0.2.0 or before.
    runs_0_2: bool,
    has_run: bool,
}

/// Call it before anything else is written to `--lib-dir` or `--bpf-root`, which would look like an earlier release.
pub(crate) fn resolve(args: &Args) -> Result<Defaults> {
    let file = args.lib_dir.join(Defaults::FILE);
    let traces = Traces::read(args)?;
    // A later release finds its own defaults again.
    let release = args.defaults_of.map_or_else(|| traces.release(), Defaults::release);
    if traces.remembered != Some(release) {
        let written = atomic_file::write(&file, format!("{release}\n"), atomic_file::PUBLIC);
        written.with_context(|| format!("write {}", file.display()))?;
    }
    Ok(Defaults::nearest(release))
}

/// What [`resolve`] is going to return. It writes nothing.
pub(crate) fn find(args: &Args) -> Result<Defaults> {
    args.defaults_of.map_or_else(|| Ok(Defaults::nearest(Traces::read(args)?.release())), Ok)
}

fn read(file: &Path) -> Result<Option<Release>> {
    let text = match std::fs::read_to_string(file) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        text => text.with_context(|| format!("read {}", file.display()))?,
    };
    let fix = || format!("{} names no release: set defaults-of to the one that it had", file.display());
    text.trim().parse().map(Some).with_context(fix)
}

impl Traces {
    fn read(args: &Args) -> Result<Self> {
        let remembered = read(&args.lib_dir.join(Defaults::FILE));
        Ok(Self {
            // The option also repairs the file.
            remembered: remembered.or_else(|error| args.defaults_of.map(|_| None).ok_or(error))?,
            runs_0_2: datapath::has_single_flow_maps(&args.bpf_root),
            has_run: registration::has_id(&args.lib_dir),
        })
    }

    fn release(self) -> Release {
        match self {
            // Also after a way back, because the node has run with those defaults since.
            Self { runs_0_2: true, .. } => Release::V0_2,
            Self { remembered: Some(release), .. } => release,
            Self { has_run, .. } => Defaults::unremembered(has_run).release(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn start(folder: &Path, more: &[&str]) -> Result<Defaults> {
        let places = ["--lib-dir", "--bpf-root"].map(|option| format!("{option}={}", folder.display()));
        let defaults = resolve(&Args::of_words(&[&[&*places[0], &*places[1]], more].concat()))?;
        registration::id(folder)?;
        Ok(defaults)
    }

    #[test]
    fn a_new_installation_keeps_the_newest_defaults() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(start(folder.path(), &[]).unwrap(), Defaults::NEWEST);
        assert_eq!(start(folder.path(), &[]).unwrap(), Defaults::NEWEST);
    }

    #[test]
    fn an_installation_keeps_what_it_ran_until_the_option_moves_it_on() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        let pin = folder.join("maps/ct4_v1");
        registration::id(folder).unwrap();
        assert_eq!(start(folder, &[]).unwrap(), Defaults::V0_3, "nothing tells");
        std::fs::create_dir(folder.join("maps")).unwrap();
        std::fs::write(&pin, "").unwrap();
        assert_eq!(start(folder, &[]).unwrap(), Defaults::V0_2);
        std::fs::remove_file(&pin).unwrap();
        assert_eq!(start(folder, &[]).unwrap(), Defaults::V0_2, "after a reboot");
        assert_eq!(start(folder, &["--defaults-of=0.4.0"]).unwrap(), Defaults::NEWEST);
        assert_eq!(start(folder, &[]).unwrap(), Defaults::NEWEST, "the option is needed once");
    }

    #[test]
    fn what_a_later_release_remembers_stays_and_a_damaged_file_is_not_guessed() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join(Defaults::FILE);
        std::fs::write(&file, "9.1.0\n").unwrap();
        assert_eq!(start(folder.path(), &[]).unwrap(), Defaults::NEWEST);
        assert_eq!(std::fs::read_to_string(&file).unwrap(), "9.1.0\n");
        std::fs::write(&file, "").unwrap();
        assert!(start(folder.path(), &[]).unwrap_err().to_string().contains("set defaults-of"));
        assert_eq!(start(folder.path(), &["--defaults-of=0.3.0"]).unwrap(), Defaults::V0_3);
    }
}
