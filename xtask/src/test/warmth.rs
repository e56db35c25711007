//! Whether `target/` holds earlier work. A build is recorded only if it does not, since CI starts from nothing.

use std::path::{Path, PathBuf};

use crate::repo::entries;

/// A library that the product uses, and xtask does not.
const WITNESS: &str = "debug/build/aya";

/// Cargo creates the folders of all fingerprints before it compiles anything.
pub(super) fn has_built(target: &Path) -> bool {
    target.join(WITNESS).exists()
}

/// Only `cargo check` and clippy leave the metadata of a library without its code.
pub(crate) fn has_checked(target: &Path) -> bool {
    let is_metadata = |file: &PathBuf| file.extension().is_some_and(|extension| extension == "rmeta");
    let mut metadata = entries(&target.join(WITNESS)).flat_map(|unit| entries(&unit.join("out"))).filter(is_metadata);
    metadata.any(|file| !file.with_extension("rlib").exists())
}

#[cfg(test)]
mod tests {
    use std::fs;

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
        assert_eq!(after("build/xtask/1/fingerprint/bin-xtask"), (false, false));
        assert_eq!(after("build/aya/1/fingerprint/invoked.timestamp"), (true, false));
        assert_eq!(after("build/aya/1/out/libaya-1.rlib"), (true, false));
        assert_eq!(after("build/aya/1/out/libaya-1.rmeta"), (true, false));
        assert_eq!(after("build/aya/2/out/libaya-2.rmeta"), (true, true));
    }
}
