//! Saves the services that hold contested addresses, so that a restart does not give an address to another service.

use std::collections::BTreeSet;
use std::path::Path;

use model::ServiceName;
use statedb::disk;

const TABLE: &str = "service-precedence";

/// Loads the holders of the previous run. If the file is missing or damaged, the first service in the table gets an
/// address.
pub(crate) fn load(path: &Path) -> Vec<ServiceName> {
    match disk::load(path, TABLE) {
        Ok(records) => {
            let parse = |record: Vec<u8>| String::from_utf8(record).ok()?.parse().ok();
            records.into_iter().filter_map(parse).collect()
        }
        Err(error) => {
            tracing::warn!(%error, "contested service addresses may go to other services");
            Vec::new()
        }
    }
}

/// Saves the holders of contested addresses.
pub(crate) fn save(path: &Path, holders: BTreeSet<&ServiceName>) {
    let records: Vec<Vec<u8>> = holders.into_iter().map(|name| name.to_string().into_bytes()).collect();
    if let Err(error) = disk::save(path, TABLE, &records) {
        tracing::warn!(%error, "contested service addresses may go to other services at the next start");
    }
}
