//! Appends to the history, and removes its oldest files.

use std::collections::HashMap;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write};
use std::net::IpAddr;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::sync::Arc;
use std::time::Instant;

use prometheus::IntCounter;

use super::{EXTENSION, Frame, History, MAGIC};
use crate::Tables;
use crate::metrics::OwnCounters;
use crate::queue::Consumer;
use crate::record::Record;

/// A file has at most this part of the space and of the time, because only whole files are removed.
const PARTS: u32 = 20;
/// Flows a second that are kept of one sender, and of all. A flood must not keep the disk busy, or displace a day in a second.
const MAX_PER_SENDER: u32 = 100;
const MAX_PER_SECOND: u32 = 1000;

pub(crate) struct Writer {
    history: History,
    tables: Tables,
    open: Option<Open>,
    /// What was kept in this second.
    senders: HashMap<Option<IpAddr>, u32>,
    total: u32,
    skipped: IntCounter,
}

struct Open {
    file: File,
    len: u64,
    since: Instant,
}

impl Writer {
    pub(super) fn new(history: History, tables: Tables, counters: &OwnCounters) -> Self {
        let skipped = counters.skipped.with_label_values(&["history"]);
        Self { history, tables, open: None, senders: HashMap::new(), total: 0, skipped }
    }

    fn admit(&mut self, record: &Record) -> bool {
        if self.total < MAX_PER_SECOND {
            let count = self.senders.entry(record.event.sender()).or_default();
            if *count < MAX_PER_SENDER {
                (*count, self.total) = (*count + 1, self.total + 1);
                return true;
            }
        }
        self.skipped.inc();
        false
    }

    /// After an error the next frame starts a new file.
    fn write(&mut self, frame: &[u8]) -> io::Result<()> {
        let max_len = self.history.max_bytes / u64::from(PARTS);
        let mut open = match self.open.take().filter(|open| open.len + frame.len() as u64 <= max_len) {
            Some(open) => open,
            None => self.begin(max_len)?,
        };
        open.file.write_all(frame)?;
        open.len += frame.len() as u64;
        self.open = Some(open);
        Ok(())
    }

    fn begin(&self, room: u64) -> io::Result<Open> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.history.directory)?;
        let number = self.history.segments().last().map_or(0, |last| last.number.saturating_add(1));
        self.prune(room);
        let path = self.history.directory.join(format!("{number:020}.{EXTENSION}"));
        let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
        file.write_all(MAGIC)?;
        Ok(Open { file, len: MAGIC.len() as u64, since: runtime::now() })
    }

    /// Removes files that are too old, that a full disk has left empty, or that take the room.
    fn prune(&self, room: u64) {
        let (mut used, oldest) = (room, self.history.oldest());
        for segment in self.history.segments().iter().rev() {
            used += segment.len;
            if used > self.history.max_bytes || segment.time < oldest || segment.len <= MAGIC.len() as u64 {
                // What cannot be removed now is tried again.
                let _ = fs::remove_file(&segment.path);
            }
        }
    }
}

impl Consumer for Writer {
    const WANTS: fn(&Record) -> bool = |record| record.event.is_denial();

    fn take(&mut self, records: &[Arc<Record>]) {
        let mut frame = Vec::new();
        for record in records {
            if !self.admit(record) {
                continue;
            }
            frame.clear();
            Frame::append(record, &mut frame);
            let (was_open, written) = (self.open.is_some(), self.write(&frame));
            let place = self.history.directory.display();
            match written {
                Ok(()) if was_open => {}
                Ok(()) => self.tables.report("history", None),
                Err(error) => {
                    self.tables
                        .report("history", Some(format!("drops are not remembered: cannot write to {place}: {error}")));
                    self.skipped.inc();
                    // The next attempt is in a second.
                    self.total = MAX_PER_SECOND;
                }
            }
        }
    }

    fn tick(&mut self) {
        self.senders.clear();
        self.total = 0;
        let is_removed = |open: &Open| open.file.metadata().is_ok_and(|file| file.nlink() == 0);
        self.open.take_if(|open| runtime::now() - open.since > self.history.max_age / PARTS || is_removed(open));
        if self.open.is_none() {
            self.prune(0);
        }
    }
}
