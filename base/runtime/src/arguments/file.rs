//! The options of a `--config` file.

use std::collections::BTreeMap;
use std::path::Path;

use super::{Foreign, GatherError, Known, plain};
use crate::config_file;

/// Options that name configuration sources. They cannot be set in a configuration file.
const SOURCES: [&str; 2] = ["config", "config-dir"];

/// Reads the options of this process from a file: name to value and `file:line`.
pub(super) fn read(
    path: &Path,
    own: &[&str],
    known: Known<'_>,
    ignored: &mut Vec<String>,
) -> Result<BTreeMap<String, (String, String)>, GatherError> {
    let mut found = BTreeMap::new();
    for setting in config_file::read(path)? {
        let (name, place) = (setting.name, format!("{}:{}", path.display(), setting.line));
        if SOURCES.contains(&name.as_str()) {
            return Err(GatherError::Source { name, place });
        }
        if own.contains(&name.as_str()) {
            found.insert(name, (setting.value, place));
        } else if !known.others.contains(&name) {
            match (known.foreign)(&name, &setting.value) {
                Some(Foreign::Idle) => continue,
                Some(Foreign::Ignored) => {
                    ignored.push(name);
                    continue;
                }
                Some(Foreign::Lacking(what)) => {
                    return Err(GatherError::Lacking { place: format!("{place}: {name}"), what });
                }
                None => {}
            }
            // Only our processes read these files, so every unknown key is a mistake, however little it resembles an
            // option.
            let all = own.iter().copied().chain(known.others.iter().map(String::as_str));
            let meant =
                all.min_by_key(|option| strsim::levenshtein(option, &plain(&name))).unwrap_or_default().to_owned();
            return Err(GatherError::Slip { name, place, meant });
        }
    }
    Ok(found)
}
