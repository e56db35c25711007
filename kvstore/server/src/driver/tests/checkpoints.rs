//! What checkpoints cost.

use std::{collections::BTreeMap, path::Path};

use super::{FaultyFiles, Running};
use crate::disk::Mode;

/// Regression: all data was written again for every four segments of the log.
#[test]
fn checkpoints_write_in_proportion_to_the_clients() {
    const VALUE: [u8; 10_000] = [1; 10_000];
    const PUTS: usize = 400;
    let (fake, dir) = (FaultyFiles::new(1), Path::new("/data/checkpoints"));
    let (store, files, mut sizes) = (Running::start(&fake).unwrap(), fake.shared(), BTreeMap::new());
    for number in 0..PUTS {
        store.put(&format!("k{number:05}"), &VALUE).unwrap();
        for name in files.list(dir).unwrap().into_iter().filter(|name| name.ends_with(".checkpoint")) {
            // The next one may have replaced it.
            if let Ok(file) = files.open(&dir.join(&name), Mode::Read) {
                sizes.insert(name, file.len().unwrap() as usize);
            }
        }
    }
    assert!(sizes.len() >= 2 && sizes.values().sum::<usize>() <= 2 * PUTS * VALUE.len(), "{sizes:?}");
    store.stop().unwrap();
}
