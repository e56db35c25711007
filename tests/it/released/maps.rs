//! Saves pinned maps as text, and restores maps from it.
//!
//! ```text
//! ifaces_v1: kind 1, key 4, value 44, 4096 entries, flags 129
//!   0b000000 = 0b00000059f60100...
//! policy_v1/128601: ...                                 an inner map of a map of maps, by its key
//! ```
//! Counters and events are omitted. Connections and other caches change with each packet, so they are saved apart.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use aya::maps::lpm_trie::{Key, LpmTrie};
use aya::maps::{Array, HashMap, HashOfMaps, Map, MapData, MapType};

/// Key and value.
pub(super) type Row = (Vec<u8>, Vec<u8>);

/// The maps that a release had pinned, by the name of the pin.
#[derive(Debug, Default)]
pub(super) struct Maps(pub(super) BTreeMap<String, Vec<Row>>);

/// The type and sizes of a map.
struct Layout {
    kind: MapType,
    key: usize,
    value: usize,
    max_entries: u32,
    flags: u32,
}

/// Number of bytes at the start of a trie's key that contain the prefix length.
const PREFIX: usize = 4;

type PolicySet = LpmTrie<MapData, [u8; 8], [u8; 12]>;
type PolicySets = HashOfMaps<MapData, u32, PolicySet>;

/// Calls a function that is generic over the sizes of key and value. Those of a trie's key are without the prefix length.
macro_rules! sized {
    (trie $layout:expr, $function:ident $arguments:tt) => {
        sized!(($layout.key - PREFIX, $layout.value), $function $arguments:
            (4, 12), (16, 12), (20, 4), (24, 16), (32, 24))
    };
    (hash $layout:expr, $function:ident $arguments:tt) => {
        sized!(($layout.key, $layout.value), $function $arguments:
            (2, 8), (2, 20), (4, 8), (4, 12), (4, 16), (4, 20), (4, 24), (4, 32), (4, 44), (4, 1024), (8, 4), (12, 12), (16, 4),
            (16, 12), (16, 28), (16, 44), (16, 56), (20, 8), (24, 8), (24, 12), (32, 20), (40, 52), (40, 56), (44, 16), (44, 9224))
    };
    ($sizes:expr, $function:ident $arguments:tt: $(($key:literal, $value:literal)),*) => {
        match $sizes {
            $(($key, $value) => $function::<$key, $value> $arguments,)*
            other => panic!("no map had key and value of {other:?} bytes before: add the pair"),
        }
    };
}

// === impl Maps ===

impl Maps {
    /// Returns all maps pinned in a folder as text.
    pub(super) fn dump(folder: &Path) -> String {
        let mut text = String::new();
        for pin in pins(folder) {
            let map = MapData::from_pin(&pin).unwrap();
            let (name, layout) = (pin.file_name().unwrap().display(), Layout::of(&map));
            writeln!(text, "{name}: {layout}").unwrap();
            match layout.kind {
                MapType::HashOfMaps => {
                    let sets = PolicySets::try_from(Map::from_map_data(map).unwrap()).unwrap();
                    let mut ids: Vec<u32> = sets.keys().map(Result::unwrap).collect();
                    ids.sort_unstable();
                    for id in ids {
                        writeln!(text, "{name}/{id}:").unwrap();
                        write_rows(&mut text, lpm_rows(&sets.get(&id, 0).unwrap()));
                    }
                }
                MapType::LruHash | MapType::PerCpuArray | MapType::RingBuf => {}
                // The counters of the flow cache, whose entries are not kept either.
                MapType::Array if layout.value != size_of::<u64>() => {}
                _ => write_rows(&mut text, rows(map, &layout)),
            }
        }
        text
    }

    /// Returns the maps whose rows [`Self::dump`] omits because the programs write them.
    pub(super) fn dump_caches(folder: &Path) -> String {
        let mut text = String::new();
        for pin in pins(folder) {
            let map = MapData::from_pin(&pin).unwrap();
            let layout = Layout::of(&map);
            if layout.kind == MapType::LruHash {
                writeln!(text, "{}: {layout}", pin.file_name().unwrap().display()).unwrap();
                write_rows(&mut text, rows(map, &layout));
            }
        }
        text
    }

    /// Parses the output of [`Self::dump`], of [`Self::dump_caches`], or of both in this order.
    pub(super) fn parse(text: &str) -> Self {
        let mut maps = Self::default();
        let mut name = "";
        for line in text.lines() {
            match line.strip_prefix("  ").and_then(|row| row.split_once(" = ")) {
                Some((key, value)) => maps.0.get_mut(name).unwrap().push((bytes(key), bytes(value))),
                None => {
                    name = line.split_once(':').unwrap().0;
                    maps.0.insert(name.to_owned(), Vec::new());
                }
            }
        }
        maps
    }

    /// Inserts the entries into the maps that are pinned with the same names.
    pub(super) fn fill(&self, folder: &Path) {
        for (name, rows) in &self.0 {
            if let Some((outer, id)) = name.split_once('/') {
                let outer = MapData::from_pin(folder.join(outer)).unwrap();
                let mut sets = PolicySets::try_from(Map::from_map_data(outer).unwrap()).unwrap();
                // The flags `BPF_F_NO_PREALLOC` and `BPF_F_RDONLY_PROG`, like the template in the BPF object.
                let mut set = PolicySet::create(16_384, 1 | 1 << 7).unwrap();
                rows.iter().for_each(|row| insert_lpm(&mut set, row));
                sets.insert(&id.parse::<u32>().unwrap(), &set, 0).unwrap();
            } else if !rows.is_empty() {
                let map = MapData::from_pin(folder.join(name)).unwrap();
                let layout = Layout::of(&map);
                insert(map, &layout, rows);
            }
        }
    }
}

// === impl Layout ===

impl Layout {
    fn of(map: &MapData) -> Self {
        let info = map.info().unwrap();
        Self {
            kind: info.map_type().unwrap(),
            key: info.key_size() as usize,
            value: info.value_size() as usize,
            max_entries: info.max_entries(),
            flags: info.map_flags(),
        }
    }
}

impl std::fmt::Display for Layout {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { kind, key, value, max_entries, flags } = self;
        write!(f, "{kind:?}, key {key}, value {value}, {max_entries} entries, flags {flags}")
    }
}

fn pins(folder: &Path) -> Vec<PathBuf> {
    let mut pins: Vec<_> = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    // Those of version 0 are second names.
    pins.retain(|pin| !pin.to_string_lossy().ends_with("_v0"));
    pins.sort();
    pins
}

fn rows(map: MapData, layout: &Layout) -> Vec<Row> {
    let map = Map::from_map_data(map).unwrap();
    match layout.kind {
        MapType::Array => {
            let array = Array::<_, u64>::try_from(map).unwrap();
            let cells = (0..array.len()).map(|cell| (cell, array.get(&cell, 0).unwrap()));
            cells.map(|(cell, value)| (cell.to_ne_bytes().to_vec(), value.to_ne_bytes().to_vec())).collect()
        }
        MapType::LpmTrie => sized!(trie layout, read_lpm(map)),
        _ => sized!(hash layout, read_hash(map)),
    }
}

fn insert(map: MapData, layout: &Layout, rows: &[Row]) {
    let map = Map::from_map_data(map).unwrap();
    match layout.kind {
        MapType::Array => {
            let mut cells = Array::<_, u64>::try_from(map).unwrap();
            for (cell, value) in rows {
                cells.set(u32::from_ne_bytes(array(cell)), &u64::from_ne_bytes(array(value)), 0).unwrap();
            }
        }
        MapType::LpmTrie => sized!(trie layout, write_lpm(map, rows)),
        _ => sized!(hash layout, write_hash(map, rows)),
    }
}

fn read_hash<const K: usize, const V: usize>(map: Map) -> Vec<Row> {
    let map = HashMap::<_, [u8; K], [u8; V]>::try_from(map).unwrap();
    map.iter().map(Result::unwrap).map(|(key, value)| (key.to_vec(), value.to_vec())).collect()
}

fn write_hash<const K: usize, const V: usize>(map: Map, rows: &[Row]) {
    let mut map = HashMap::<_, [u8; K], [u8; V]>::try_from(map).unwrap();
    for (key, value) in rows {
        map.insert(&array::<K>(key), &array::<V>(value), 0).unwrap();
    }
}

fn read_lpm<const K: usize, const V: usize>(map: Map) -> Vec<Row> {
    lpm_rows(&LpmTrie::<_, [u8; K], [u8; V]>::try_from(map).unwrap())
}

fn write_lpm<const K: usize, const V: usize>(map: Map, rows: &[Row]) {
    let mut map = LpmTrie::<_, [u8; K], [u8; V]>::try_from(map).unwrap();
    rows.iter().for_each(|row| insert_lpm(&mut map, row));
}

fn lpm_rows<const K: usize, const V: usize>(map: &LpmTrie<MapData, [u8; K], [u8; V]>) -> Vec<Row> {
    let row = |(key, value): (Key<[u8; K]>, [u8; V])| {
        ([&key.prefix_len().to_ne_bytes()[..], &key.data()].concat(), value.to_vec())
    };
    map.iter().map(Result::unwrap).map(row).collect()
}

fn insert_lpm<const K: usize, const V: usize>(map: &mut LpmTrie<MapData, [u8; K], [u8; V]>, (key, value): &Row) {
    let (length, data) = key.split_at(PREFIX);
    map.insert(&Key::new(u32::from_ne_bytes(array(length)), array::<K>(data)), &array::<V>(value), 0).unwrap();
}

fn array<const N: usize>(bytes: &[u8]) -> [u8; N] {
    bytes.try_into().unwrap()
}

fn write_rows(text: &mut String, mut rows: Vec<Row>) {
    rows.sort();
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    for (key, value) in rows {
        writeln!(text, "  {} = {}", hex(&key), hex(&value)).unwrap();
    }
}

fn bytes(hex: &str) -> Vec<u8> {
    let pairs = (0..hex.len()).step_by(2).map(|at| &hex[at..at + 2]);
    pairs.map(|pair| u8::from_str_radix(pair, 16).unwrap()).collect()
}
