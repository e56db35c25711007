//! Keeps drops and denials on disk, so that they outlive the ring and the agent.
//!
//! ```text
//!   LIB_DIR/hubble/00000000000000000007.flows:   MAGIC, then frames
//!   frame, little endian:   length u32 | CRC-32C u32 | time i64 | run u64 | number u64 | the flow, as protobuf
//! ```
//! Length and checksum are of what follows them. An agent never appends to a file of an earlier one, so only the end of a file can
//! be torn. Nothing is synced: a power cut may lose the last seconds.

mod writer;

use std::fs::{self, File};
use std::io::{BufReader, Read};
use std::path::{Path, PathBuf};
use std::time::Duration;

use hubble_flows::pb::Flow;
use hubble_flows::time;
use prost::Message;

use self::writer::Writer;
use crate::metrics::OwnCounters;
use crate::record::Record;
use crate::{Options, Tables};

const MAGIC: &[u8] = b"causeway-flows 1\n";
const EXTENSION: &str = "flows";
/// No flow is that large, so a longer frame is damaged.
const MAX_FRAME: u32 = 1 << 20;

#[derive(Clone)]
pub(crate) struct History {
    directory: PathBuf,
    max_bytes: u64,
    max_age: Duration,
}

/// A remembered flow, not decoded yet.
pub(crate) struct Frame(Vec<u8>);

struct Segment {
    number: u64,
    path: PathBuf,
    len: u64,
    /// When it was last written.
    time: i64,
}

// === impl History ===

impl History {
    /// `None` if it is turned off.
    pub(crate) fn new(options: &Options, lib_dir: &Path) -> Option<Self> {
        let max_bytes = u64::from(options.hubble_history_max_size_mb) * 1_000_000;
        let history = Self { directory: lib_dir.join("hubble"), max_bytes, max_age: options.hubble_history_max_age };
        (max_bytes > 0 && !history.max_age.is_zero()).then_some(history)
    }

    pub(crate) fn writer(self, tables: Tables, counters: OwnCounters) -> Writer {
        Writer::new(self, tables, &counters)
    }

    /// The frames from this time on, oldest first. It blocks, and leaves out what cannot be read.
    pub(crate) fn since(&self, since: i64) -> impl Iterator<Item = Frame> + use<> {
        let since = since.max(self.oldest());
        // The time of a file is coarse.
        let segments = self.segments().into_iter().filter(move |segment| segment.time + time::SECOND >= since);
        segments.filter_map(|segment| frames(&segment.path)).flatten().filter(move |frame| frame.time() >= since)
    }

    /// The time before which nothing is kept.
    fn oldest(&self) -> i64 {
        time::now().saturating_sub(self.max_age.as_nanos().try_into().unwrap_or(i64::MAX))
    }

    /// The files, oldest first.
    fn segments(&self) -> Vec<Segment> {
        let segment = |entry: fs::DirEntry| {
            let (path, metadata) = (entry.path(), entry.metadata().ok().filter(fs::Metadata::is_file)?);
            let number = path.file_name()?.to_str()?.strip_suffix(EXTENSION)?.strip_suffix('.')?.parse().ok()?;
            Some(Segment { number, path, len: metadata.len(), time: time::of_system(metadata.modified().ok()?) })
        };
        let mut segments: Vec<_> =
            fs::read_dir(&self.directory).into_iter().flatten().flatten().filter_map(segment).collect();
        segments.sort_by_key(|segment| segment.number);
        segments
    }
}

/// The frames of a file up to the first damaged one.
fn frames(path: &Path) -> Option<impl Iterator<Item = Frame> + use<>> {
    let mut file = BufReader::with_capacity(1 << 16, File::open(path).ok()?);
    let mut read = move |len: usize| {
        let mut bytes = vec![0; len];
        file.read_exact(&mut bytes).ok().map(|()| bytes)
    };
    read(MAGIC.len()).filter(|magic| magic == MAGIC)?;
    let frames = std::iter::from_fn(move || {
        let mut number = || Some(u32::from_le_bytes(read(4)?.try_into().ok()?));
        let (len, checksum) = (number().filter(|len| (24..MAX_FRAME).contains(len))?, number()?);
        read(len as usize).filter(|bytes| crc32c::crc32c(bytes) == checksum).map(Frame)
    });
    Some(frames.fuse())
}

// === impl Frame ===

impl Frame {
    fn append(record: &Record, to: &mut Vec<u8>) {
        let mut bytes =
            [record.time.to_le_bytes(), record.node.run.to_le_bytes(), record.number.to_le_bytes()].concat();
        bytes.append(&mut record.flow().encode_to_vec());
        to.extend((bytes.len() as u32).to_le_bytes());
        to.extend(crc32c::crc32c(&bytes).to_le_bytes());
        to.append(&mut bytes);
    }

    pub(crate) fn time(&self) -> i64 {
        self.word(0) as i64
    }

    /// The run of the agent and the number of its record.
    pub(crate) fn origin(&self) -> (u64, u64) {
        (self.word(1), self.word(2))
    }

    pub(crate) fn flow(&self) -> Option<Flow> {
        Flow::decode(&self.0[24..]).ok()
    }

    fn word(&self, at: usize) -> u64 {
        u64::from_le_bytes(self.0.as_chunks().0[at])
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A file of version 1. Each frame has the time 5, run 6, number 7, and a flow with the verdict DROPPED.
    fn file(frames: usize) -> Vec<u8> {
        let content = [&5_u64.to_le_bytes()[..], &6_u64.to_le_bytes(), &7_u64.to_le_bytes(), &[0x10, 2]].concat();
        let frame = [&26_u32.to_le_bytes()[..], &crc32c::crc32c(&content).to_le_bytes(), &content].concat();
        [b"causeway-flows 1\n".to_vec(), frame.repeat(frames)].concat()
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn damage_costs_only_the_frames_from_it_on(at in 0..file(5).len(), bits in 0..=u8::MAX) {
            let (mut bytes, path) = (file(5), tempfile::NamedTempFile::new()?);
            if bits == 0 { bytes.truncate(at) } else { bytes[at] ^= bits }
            fs::write(&path, bytes)?;
            let read: Vec<_> = frames(path.path()).into_iter().flatten().collect();
            prop_assert_eq!(read.len(), at.saturating_sub(MAGIC.len()) / 34);
            prop_assert!(read.iter().all(|it| (it.time(), it.origin()) == (5, (6, 7)) && it.flow().is_some_and(|it| it.is_denied())));
        }
    }
}
