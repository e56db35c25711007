//! The programs under test.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};

/// The programs under test.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Binaries {
    /// `causeway`.
    pub causeway: PathBuf,
    /// `causeway-cni`.
    pub cni: PathBuf,
}

/// What a scenario says that starts the next version, and does not find it.
pub const HOW_TO_GET_NEXT: &str = "causeway-next beside causeway, a version to upgrade to: `cargo xtask demo` builds \
                                   it, or `cargo install causeway --bin causeway-next --features next-layout,chaos`";

/// Where container runtimes have their plugins.
const PLUGINS: &str = "/opt/cni/bin";

/// The folder of the program that runs. For a test, which Cargo keeps in `PROFILE/build/CRATE/HASH/out/`, it is that of the profile.
pub(crate) fn own_folder() -> Option<PathBuf> {
    let own = std::env::current_exe().ok()?;
    let build = own.ancestors().nth(4).filter(|folder| folder.ends_with("build"));
    build.unwrap_or(&own).parent().map(Path::to_owned)
}

// === impl Binaries ===

impl Binaries {
    /// The binaries beside the one that runs; the plugin may also lie where runtimes look for it.
    ///
    /// # Errors
    ///
    /// When one is missing.
    pub fn beside_us() -> Result<Self> {
        Self::find(&own_folder().context("find our own binary")?, Path::new(PLUGINS))
    }

    /// Another version of `causeway`, whose clock can be set.
    ///
    /// # Errors
    ///
    /// When it is not installed.
    pub fn next_version(&self) -> Result<PathBuf> {
        let next = self.causeway.with_file_name("causeway-next");
        ensure!(next.is_file(), "this needs {HOW_TO_GET_NEXT}");
        Ok(next)
    }

    fn find(beside: &Path, plugins: &Path) -> Result<Self> {
        let find = |name: &str, folders: &[&Path]| {
            let found = folders.iter().map(|folder| folder.join(name)).find(|file| file.is_file());
            found.with_context(|| {
                let places: Vec<_> = folders.iter().map(|folder| folder.display().to_string()).collect();
                format!(
                    "there is no {name} in {}: install it beside causeway (cargo install {name})",
                    places.join(" or ")
                )
            })
        };
        let causeway = find("causeway", &[beside])?;
        Ok(Self { cni: find("causeway-cni", &[beside, plugins])?, causeway })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_plugin_is_found_beside_causeway_or_among_plugins() {
        let folder = tempfile::tempdir().unwrap();
        let (bin, plugins) = (folder.path().join("bin"), folder.path().join("plugins"));
        for made in [&bin, &plugins] {
            std::fs::create_dir(made).unwrap();
        }
        std::fs::write(bin.join("causeway"), "").unwrap();
        let missing = Binaries::find(&bin, &plugins).unwrap_err().to_string();
        assert!(missing.contains("cargo install causeway-cni"), "{missing}");
        std::fs::write(plugins.join("causeway-cni"), "").unwrap();
        assert_eq!(Binaries::find(&bin, &plugins).unwrap().cni, plugins.join("causeway-cni"));
        std::fs::write(bin.join("causeway-cni"), "").unwrap();
        assert_eq!(Binaries::find(&bin, &plugins).unwrap().cni, bin.join("causeway-cni"));
    }
}
