//! The earlier releases, as `cargo xtask test --upgrade` has built them.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};

pub(crate) const V0_2: Release = Release { commit: "4dcf82e", version: "0.2.0" };
pub(crate) const V0_3: Release = Release { commit: "1741278b", version: "0.3.0" };

#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Release {
    pub(crate) commit: &'static str,
    pub(crate) version: &'static str,
}

impl Release {
    /// Its binaries, its package and its image.
    pub(crate) fn folder(self) -> Result<PathBuf> {
        let all = std::env::var_os("CAUSEWAY_TEST_RELEASED");
        let all = all.context("`cargo xtask test --upgrade` builds the releases")?;
        Ok(PathBuf::from(all).join(self.commit).join("debug"))
    }

    pub(crate) fn package(self) -> Result<PathBuf> {
        let mut paths = std::fs::read_dir(self.folder()?)?.flatten().map(|file| file.path());
        paths.find(|path| path.extension().is_some_and(|it| it == "deb")).context("the release has no package")
    }

    pub(crate) fn chart(self) -> String {
        format!("{}/released/{}/chart.tgz", env!("CARGO_MANIFEST_DIR"), self.commit)
    }

    /// Runs `causeway prepare-downgrade` by `run`, which gets its arguments, and checks what it announces.
    pub(super) fn prepare(self, encrypts: bool, run: impl Fn(&str) -> Result<String>) -> Result<String> {
        let forced = || run(&format!("{} --force", self.version));
        let (said, expected) = match self == V0_2 {
            true => (forced()?, "may be reset"),
            false => match run(self.version) {
                Ok(said) => (said, "Nothing is lost"),
                Err(refusal) if encrypts && format!("{refusal:#}").matches("\n- ").count() == 1 => {
                    (forced()?, "to a backend on another host's network")
                }
                Err(refusal) => return Err(refusal),
            },
        };
        ensure!(said.contains(expected), "{said}");
        Ok(said)
    }
}
