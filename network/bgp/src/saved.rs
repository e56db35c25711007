//! What an agent leaves for the next one. Without it, an agent that restarts while its objects cannot be read would lose its routes.
//!
//! Passwords are not saved, so a peer with one waits for its Secret. A file counts only until the machine restarts, as the
//! kernel's maps do.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use ipnet::IpNet;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use statedb::Snapshot;

use crate::message::Attributes;
use crate::plan::Wanted;
use crate::rows::AdvertisedRoute;

const VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
struct File<T> {
    version: u32,
    boot: String,
    content: T,
}

/// The peers, and their routes by group and attributes.
#[derive(Serialize, Deserialize)]
pub(crate) struct Saved {
    pub(crate) peers: Vec<Wanted>,
    routes: Vec<(Arc<str>, Arc<Attributes>, Vec<IpNet>)>,
}

impl Saved {
    pub(crate) fn new<'a>(peers: impl Iterator<Item = &'a Wanted>, routes: &Snapshot<AdvertisedRoute>) -> Self {
        let mut alike = BTreeMap::<_, Vec<_>>::new();
        routes.iter().for_each(|row| alike.entry((&row.group, &row.attributes)).or_default().push(row.prefix));
        Self {
            peers: peers.filter(|it| it.peer.password.is_none()).cloned().collect(),
            routes: alike
                .into_iter()
                .map(|((group, attributes), all)| (Arc::clone(group), Arc::clone(attributes), all))
                .collect(),
        }
    }

    pub(crate) fn routes(&self) -> impl Iterator<Item = AdvertisedRoute> {
        self.routes.iter().flat_map(|(group, attributes, all)| {
            all.iter().map(|prefix| AdvertisedRoute {
                group: Arc::clone(group),
                prefix: *prefix,
                attributes: Arc::clone(attributes),
            })
        })
    }
}

pub(crate) fn read<T: DeserializeOwned>(path: &Path) -> Option<T> {
    let file = serde_json::from_slice::<File<T>>(&std::fs::read(path).ok()?);
    let file =
        file.inspect_err(|error| tracing::warn!(%error, path = %path.display(), "ignoring a damaged file")).ok()?;
    (file.version == VERSION && file.boot == boot()).then_some(file.content)
}

pub(crate) fn write(path: &Path, content: &impl Serialize) {
    let bytes = serde_json::to_vec(&File { version: VERSION, boot: boot(), content }).map_err(std::io::Error::from);
    if let Err(error) = bytes.and_then(|bytes| atomic_file::write_without_sync(path, bytes, 0o600)) {
        tracing::warn!(%error, path = %path.display(), "cannot save the state of BGP for the next start");
    }
}

fn boot() -> String {
    netlink::read_sysctl("kernel/random/boot_id").unwrap_or_default()
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::peer::{Password, Peer};

    /// Reads a file that an agent of 0.3.0 has left, as if this boot were its own.
    pub(crate) fn read_released<T: DeserializeOwned>(name: &str) -> T {
        let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/released/1741278b/hosts-native.tar.gz");
        let member = format!("a1/root/run/causeway/state/{name}");
        let unpacked = std::process::Command::new("tar").args(["-xzOf", archive, &member]).output().unwrap();
        let mut file: serde_json::Value = serde_json::from_slice(&unpacked.stdout).unwrap();
        file["boot"] = boot().into();
        let copy = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&copy, file.to_string()).unwrap();
        read(copy.path()).unwrap()
    }

    #[test]
    fn the_peers_and_routes_of_0_3_are_read() {
        let saved: Saved = read_released("bgp.json");
        let [Wanted { peer, bfd }] = &saved.peers[..] else { panic!("{:?}", saved.peers) };
        assert_eq!((peer.asn, peer.port, bfd.is_some()), (65000, 179, true));
        assert_eq!(saved.routes().map(|route| route.prefix.to_string()).collect::<Vec<_>>(), ["198.51.100.1/32"]);
    }

    #[test]
    fn no_password_is_saved_and_another_boot_reads_nothing() {
        let (folder, (table, routes)) = (tempfile::tempdir().unwrap(), statedb::table());
        let route =
            AdvertisedRoute { group: "tor".into(), prefix: "10.1.0.0/24".parse().unwrap(), attributes: Arc::default() };
        table.upsert(route.clone());
        let peers = [Peer::example(), Peer { password: Some(Password(b"hunter2".to_vec())), ..Peer::example() }];
        let peers = peers.map(|peer| Wanted { peer: Arc::new(peer), bfd: None });
        let path = folder.path().join("bgp.json");
        write(&path, &Saved::new(peers.iter(), &routes.snapshot()));
        let saved: Saved = read(&path).unwrap();
        assert_eq!((&saved.peers[..], saved.routes().collect()), (&peers[..1], vec![route]));
        std::fs::write(&path, std::fs::read_to_string(&path).unwrap().replace(&boot(), "another")).unwrap();
        assert!(read::<Saved>(&path).is_none());
    }
}
