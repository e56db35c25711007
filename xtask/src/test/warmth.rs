//! Whether `target/` holds earlier work. A build is recorded only if it does not, since CI starts from nothing.

use std::fs;
use std::path::{Path, PathBuf};

/// A library that the product uses, and xtask does not.
const WITNESS: &str = "aya";

/// Cargo creates the folders of all fingerprints before it compiles anything.
pub(super) fn has_built(target: &Path) -> bool {
    entries(&target.join("debug/.fingerprint"), WITNESS).next().is_some()
}

/// Only `cargo check` and clippy leave the metadata of a library without its code.
pub(crate) fn has_checked(target: &Path) -> bool {
    let is_metadata = |file: &PathBuf| file.extension().is_some_and(|extension| extension == "rmeta");
    let mut metadata = entries(&target.join("debug/deps"), &format!("lib{WITNESS}")).filter(is_metadata);
    metadata.any(|file| !file.with_extension("rlib").exists())
}

/// Those that are named `stem`, a dash and a hash.
fn entries(folder: &Path, stem: &str) -> impl Iterator<Item = PathBuf> + use<> {
    let prefix = format!("{stem}-");
    let all = fs::read_dir(folder).into_iter().flatten().flatten();
    all.filter(move |entry| entry.file_name().to_string_lossy().starts_with(&prefix)).map(|entry| entry.path())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_build_or_a_check_that_has_only_begun_is_noticed() {
        let target = tempfile::tempdir().unwrap();
        let after = |file: &str| {
            let file = target.path().join("debug").join(file);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, "").unwrap();
            (has_built(target.path()), has_checked(target.path()))
        };
        assert_eq!(after(".fingerprint/xtask-1/bin-xtask"), (false, false));
        assert_eq!(after(".fingerprint/aya-1/invoked.timestamp"), (true, false));
        assert_eq!(after("deps/libaya-1.rlib"), (true, false));
        assert_eq!(after("deps/libaya-1.rmeta"), (true, false));
        assert_eq!(after("deps/libaya-2.rmeta"), (true, true));
    }
}
