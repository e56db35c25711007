//! Other network configurations in the directory of ours. A runtime uses the first one by name.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};

/// The extension that makes runtimes ignore a file.
const ASIDE: &str = "causeway_bak";

/// Sets the others aside if `is_exclusive`. Otherwise it fails if one of them takes our pods.
pub(super) fn settle(ours: &Path, is_exclusive: bool) -> Result<()> {
    for other in siblings(ours, &["conf", "conflist", "json"])? {
        if is_exclusive {
            let renamed = fs::rename(&other, other.with_added_extension(ASIDE));
            renamed.with_context(|| format!("cannot set {} aside", other.display()))?;
            tracing::warn!(file = %other.display(), "set another network configuration aside, as --cni-exclusive asks");
            continue;
        }
        // Multus calls the next configuration.
        let calls_us =
            fs::read_to_string(&other).is_ok_and(|text| text.contains("causeway") || text.contains("multus"));
        if other.file_name() < ours.file_name() && !calls_us {
            bail!(
                "new pods go to another network, because {} sorts before our configuration: remove that file, or set \
                 --cni-exclusive (Helm: cni.exclusive)",
                other.display()
            );
        }
        break;
    }
    Ok(())
}

/// Brings back the network configurations that `--cni-exclusive` has set aside in the directory of ours.
///
/// # Errors
///
/// When the directory cannot be read or changed.
pub fn restore(ours: &Path) -> Result<()> {
    let mut aside = siblings(ours, &[ASIDE])?.into_iter().filter(|file| !file.with_extension("").exists());
    aside.try_for_each(|file| {
        fs::rename(&file, file.with_extension("")).with_context(|| format!("bring back {}", file.display()))
    })
}

/// The other files with one of these extensions, by name.
fn siblings(ours: &Path, extensions: &[&str]) -> Result<Vec<PathBuf>> {
    let directory = ours.parent().filter(|path| !path.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let entries = fs::read_dir(directory).with_context(|| format!("cannot read {}", directory.display()))?;
    let counts = |file: &PathBuf| {
        let is_known = file.extension().is_some_and(|own| extensions.iter().any(|extension| own == *extension));
        is_known && file.file_name() != ours.file_name() && file.is_file()
    };
    let mut files: Vec<_> = entries.flatten().map(|entry| entry.path()).filter(counts).collect();
    files.sort();
    Ok(files)
}
