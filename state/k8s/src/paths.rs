//! Reads the manifests that a command line names, as an agent would read them in its directory.

use std::path::Path;
use std::sync::Arc;

use crate::{Reading, directory, read};

/// Reads a file whatever its name, every manifest below a directory, or for `-` standard input. Returns the name of
/// each file, with its documents or why it cannot be read.
pub fn read_path(path: &Path) -> Vec<(Arc<str>, Result<Reading, String>)> {
    let name = |path: &Path| Arc::<str>::from(path.to_string_lossy());
    if !path.is_dir() {
        let text = directory::read_stream(if path == Path::new("-") { Path::new("/dev/stdin") } else { path });
        return vec![(name(path), text.map(|text| read(&name(path), &text)))];
    }
    let listing = match directory::list(path) {
        Ok(listing) if listing.files.is_empty() => Err("it has no file that ends in .yaml, .yml or .json".to_owned()),
        other => other.map_err(|error| error.to_string()),
    };
    let listing = match listing {
        Ok(listing) => listing,
        Err(why) => return vec![(name(path), Err(why))],
    };
    let files = listing.files.keys().map(|file| path.join(&**file));
    let files = files.map(|file| (name(&file), directory::read(&file).map(|text| read(&name(&file), &text))));
    files.chain(listing.closed.into_iter().map(|(folder, why)| (name(&path.join(&*folder)), Err(why)))).collect()
}
