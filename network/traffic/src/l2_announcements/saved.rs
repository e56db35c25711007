//! What the node announces, on disk. A restarted agent goes on with it until it knows better.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;

use statedb::disk;

const KIND: &str = "announced";

/// Addresses, each with the name of a device.
pub(super) type Announced = BTreeSet<(String, IpAddr)>;

pub(super) fn load(file: &Path) -> Announced {
    let read = |record: &Vec<u8>| {
        let (ip, device) = std::str::from_utf8(record).ok()?.split_once('%')?;
        Some((device.to_owned(), ip.parse().ok()?))
    };
    disk::load(file, KIND).unwrap_or_default().iter().filter_map(read).collect()
}

pub(super) fn save(file: &Path, announced: &Announced) {
    let records: Vec<String> = announced.iter().map(|(device, ip)| format!("{ip}%{device}")).collect();
    tracing::info!(addresses = records.join(" "), "the addresses that this node announces have changed");
    if let Err(error) = disk::save(file, KIND, records) {
        tracing::warn!(%error, "cannot save the announced addresses for the next start");
    }
}
