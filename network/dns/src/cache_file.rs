//! The cache on disk. A record is one line of words: endpoint, name, address, time of the answer, time to live, state.
//! Later versions may add words.

use std::path::Path;

use model::EndpointId;
use statedb::disk::{self, DiskError};

use crate::{Lookup, State};

const TABLE: &str = "dns-lookups";
const STATES: [(State, &str); 3] =
    [(State::Answered, "answered"), (State::Displaced, "displaced"), (State::InUse, "in-use")];

pub(crate) fn save(path: &Path, lookups: &[Lookup]) -> Result<(), DiskError> {
    let record = |Lookup { endpoint, name, address, at_secs, ttl_secs, state }: &Lookup| {
        let state = STATES.iter().find(|(known, _)| known == state).map_or("", |(_, word)| word);
        format!("{} {name} {address} {at_secs} {ttl_secs} {state}", endpoint.0).into_bytes()
    };
    disk::save(path, TABLE, lookups.iter().map(record))
}

/// Without a file there are no lookups. Records that this version cannot read are left out.
pub(crate) fn load(path: &Path) -> Result<Vec<Lookup>, DiskError> {
    Ok(disk::load(path, TABLE)?.iter().filter_map(|record| parse(record)).collect())
}

fn parse(record: &[u8]) -> Option<Lookup> {
    let mut words = str::from_utf8(record).ok()?.split(' ');
    Some(Lookup {
        endpoint: EndpointId(words.next()?.parse().ok()?),
        name: words.next()?.into(),
        address: words.next()?.parse().ok()?,
        at_secs: words.next()?.parse().ok()?,
        ttl_secs: words.next()?.parse().ok()?,
        state: words.next().and_then(|word| STATES.iter().find(|(_, known)| *known == word))?.0,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lookups_come_back_and_records_of_another_form_are_left_out() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("dns.snap");
        let lookup = |(state, _)| Lookup {
            endpoint: EndpointId(7),
            name: "a\\032b.x.".into(),
            address: "2001:db8::1".parse().unwrap(),
            at_secs: 1_800_000_000,
            ttl_secs: 30,
            state,
        };
        save(&path, &STATES.map(lookup)).unwrap();
        assert_eq!(load(&path).unwrap(), STATES.map(lookup));
        assert!(parse(b"7 a.x. 192.0.2.1 1 2 in-use later").is_some());
        for bad in
            [&b""[..], b"\xff", b"7 a.x. 192.0.2.1 1 2", b"70000 a.x. 192.0.2.1 1 2 in-use", b"7 a.x. b 1 2 in-use"]
        {
            assert_eq!(parse(bad), None);
        }
    }
}
