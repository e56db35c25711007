//! Tests that the fixtures are complete: each format of docs/upgrade.md has a file, and each map a row.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};

use super::maps::Maps;
use super::{archive, folder, releases};

const PAGE: &str = include_str!("../../../docs/upgrade.md");
const RELEASES: [(&str, &str); 3] = [("0.1.0", "9594d19"), ("0.2.0", "4dcf82e"), ("0.3.0", "1741278b")];

/// No agent reads what another has left in these maps: each start empties them, or they only count.
const NOT_TAKEN_OVER: [&str; 6] = ["cache_counts", "events", "flow_cache4", "flow_cache6", "generations", "metrics"];

/// All that the fixtures of a release have, unpacked.
struct Inventory {
    /// Each begins with a slash. That of a folder ends with one.
    paths: Vec<String>,
    /// The logs of stores, objects of Kubernetes, and the names of links.
    contents: Vec<Vec<u8>>,
    /// By the name of its pin, whether a map has a row.
    maps: BTreeMap<String, bool>,
}

#[test]
fn each_format_of_a_release_has_a_file() {
    for (version, commit) in RELEASES {
        check(version, &folder().join(commit)).unwrap();
    }
    assert_eq!(releases().len(), RELEASES.len(), "name the new release here");
    let known: Vec<&str> = RELEASES.iter().map(|(version, _)| *version).chain([env!("CARGO_PKG_VERSION")]).collect();
    for (since, names) in formats() {
        assert!(known.contains(&since) && !names.is_empty(), "a row of {since} has the names {names:?}");
    }
}

/// A map that several releases pin under one name has one layout, so a row of any of them counts.
#[test]
fn each_map_of_a_release_has_a_row() {
    let mut has_row: BTreeMap<String, bool> = BTreeMap::new();
    for (pin, has) in releases().iter().flat_map(|release| Inventory::of(release).unwrap().maps) {
        *has_row.entry(pin).or_default() |= has;
    }
    has_row.retain(|pin, has| !*has && !NOT_TAKEN_OVER.contains(&map_of(pin)));
    let empty: Vec<&str> = has_row.keys().map(|pin| map_of(pin)).collect();
    assert!(empty.is_empty(), "no fixture has a row of {empty:?}");
}

/// Fails unless a folder has all formats that came with a release.
pub(super) fn check(version: &str, fixtures: &Path) -> Result<()> {
    let inventory = Inventory::of(fixtures)?;
    let names: BTreeSet<&str> = formats().filter(|(since, _)| *since == version).flat_map(|(_, names)| names).collect();
    ensure!(!names.is_empty(), "the page has no format of {version}");
    let missing: Vec<&str> = names.into_iter().filter(|name| !inventory.has(name)).collect();
    ensure!(missing.is_empty(), "the fixtures of {version} lack {missing:?}");
    Ok(())
}

/// Each row's release, and the files, folders, keys and maps that it names. Options and commands only say where those are.
fn formats() -> impl Iterator<Item = (&'static str, Vec<&'static str>)> {
    let (_, section) = PAGE.split_once("\n## Stored formats\n").unwrap();
    let table =
        section.lines().skip_while(|line| !line.starts_with("|-")).skip(1).take_while(|line| line.starts_with('|'));
    table.map(|row| {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let quoted = cells[2].split('`').skip(1).step_by(2);
        (cells[4], quoted.filter(|name| !name.starts_with("--") && !name.contains(' ')).collect())
    })
}

fn map_of(pin: &str) -> &str {
    pin.rsplit_once("_v").map_or(pin, |(name, _)| name)
}

impl Inventory {
    fn of(fixtures: &Path) -> Result<Self> {
        let mut inventory = Self { paths: Vec::new(), contents: Vec::new(), maps: BTreeMap::new() };
        let unpacked = tempfile::tempdir()?;
        let mut files: Vec<PathBuf> = fs::read_dir(fixtures)?.flatten().map(|file| file.path()).collect();
        while let Some(file) = files.pop() {
            let name = file.file_name().unwrap_or_default().to_string_lossy().into_owned();
            if name.ends_with(".tar.gz") {
                let folder = unpacked.path().join(name.replace('.', "-"));
                fs::create_dir(&folder)?;
                archive::unpack(&file, &folder);
                files.push(folder);
            } else if file.is_dir() {
                files.extend(fs::read_dir(&file)?.flatten().map(|file| file.path()));
            } else if file.is_file() {
                inventory.add(&file, &name)?;
            }
        }
        Ok(inventory)
    }

    fn add(&mut self, file: &Path, name: &str) -> Result<()> {
        self.paths.push(format!("{}/", file.display()));
        if name.starts_with("maps") || name == "caches.txt" {
            for (pin, rows) in Maps::parse(&fs::read_to_string(file)?).0 {
                let outer = pin.split('/').next().unwrap_or_default().to_owned();
                *self.maps.entry(outer).or_default() |= !rows.is_empty();
            }
        } else if name.ends_with(".wal") || name == "objects.json" || name == "links.txt" {
            let mut bytes = fs::read(file)?;
            // etcd reserves 64 MB for each file of its log.
            bytes.truncate(bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1));
            self.contents.push(bytes);
        }
        Ok(())
    }

    /// A star at the end of a map's name stands for any rest, and `CLUSTER` in a key for any name.
    fn has(&self, name: &str) -> bool {
        let is_map = |pin: &String| {
            name.strip_suffix('*').map_or(pin == name || map_of(pin) == name, |start| pin.starts_with(start))
        };
        let part = format!("/{}/", name.trim_matches('/'));
        let text = regex::escape(name.trim_end_matches('*')).replace("CLUSTER", "[a-z]+");
        let text = regex::bytes::Regex::new(&text).unwrap();
        self.maps.keys().any(is_map)
            || self.paths.iter().any(|path| path.contains(&part))
            || (name.contains(['/', '-']) && self.contents.iter().any(|bytes| text.is_match(bytes)))
    }
}
