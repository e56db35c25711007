//! The architectures of packages and images, and how programs for another one are built and run on this machine.

use std::fmt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::{repo, setup};

/// The release of Debian whose packages stand in for those that this machine has for its own architecture.
pub(crate) const DEBIAN: [&str; 2] = ["bookworm", "bookworm-security"];

/// An architecture, by the name that Debian and OCI have for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Arch {
    Amd64,
    Arm64,
}

/// The option of the commands that build for several architectures.
#[derive(clap::Args)]
pub(crate) struct Choice {
    /// Architectures to build for
    #[arg(long, value_delimiter = ',', default_value = "amd64,arm64")]
    arch: Vec<Arch>,
}

// === impl Choice ===

impl Choice {
    /// Each one once.
    pub(crate) fn list(&self) -> impl Iterator<Item = Arch> {
        [Arch::Amd64, Arch::Arm64].into_iter().filter(|arch| self.arch.contains(arch))
    }
}

// === impl Arch ===

impl fmt::Display for Arch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Amd64 => "amd64",
            Self::Arm64 => "arm64",
        })
    }
}

impl Arch {
    pub(crate) const HERE: Self = if cfg!(target_arch = "aarch64") { Self::Arm64 } else { Self::Amd64 };

    /// Its name for compilers and QEMU.
    fn cpu(self) -> &'static str {
        match self {
            Self::Amd64 => "x86_64",
            Self::Arm64 => "aarch64",
        }
    }

    pub(crate) fn target(self) -> String {
        format!("{}-unknown-linux-gnu", self.cpu())
    }

    /// A program of gcc or binutils.
    pub(crate) fn tool(self, name: &str) -> String {
        if self == Self::HERE { name.to_owned() } else { format!("{}-linux-gnu-{name}", self.cpu()) }
    }

    /// The folder that its programs take for `/` when they look for libraries.
    pub(crate) fn root(self) -> PathBuf {
        if self == Self::HERE { "/".into() } else { format!("/usr/{}-linux-gnu", self.cpu()).into() }
    }

    /// Runs one of its programs, in an emulator if necessary.
    pub(crate) fn command(self, program: &Path) -> Command {
        if self == Self::HERE {
            return Command::new(program);
        }
        let mut command = Command::new(format!("qemu-{}", self.cpu()));
        command.env("QEMU_LD_PREFIX", self.root()).arg(program);
        command
    }

    /// A cargo that can build for it. Installs what is missing for that.
    pub(crate) fn cargo(self) -> Result<Command> {
        let mut cargo = repo::cargo();
        if self == Self::Arm64 {
            // jemalloc refuses to start on a kernel with larger pages than it was built for. Red Hat's have 64 KiB.
            cargo.env("JEMALLOC_SYS_WITH_LG_PAGE", "16");
        }
        if self == Self::HERE {
            return Ok(cargo);
        }
        let compiler = format!("gcc-{}-linux-gnu", self.cpu().replace('_', "-"));
        setup::install_missing(&[&compiler, &format!("libc6-dev-{self}-cross"), "qemu-user"])?;
        let library = repo::output(Command::new("rustc").args(["--print=target-libdir", "--target", &self.target()]))?;
        if !Path::new(library.trim()).exists() {
            let added = repo::run(Command::new("rustup").args(["target", "add", &self.target()]));
            added.with_context(|| format!("install Rust's standard library for {}", self.target()))?;
        }
        Ok(cargo)
    }
}
