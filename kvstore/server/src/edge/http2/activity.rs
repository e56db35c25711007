//! Tracks what a connection's frames show: that the client is alive, and whether it pings too often.
//!
//! The limit on pings is that of gRPC's Go server, which etcd configures by `--grpc-keepalive-min-time`. A ping too
//! soon after the last one is a strike, any data that the server sent in between resets the strikes, and the third
//! strike ends the connection. etcd is stricter while no request is open; here idle connections have the same rule.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

use parking_lot::Mutex;

const MAX_STRIKES: u32 = 2;
/// Go's clients recognise this text, and then double their ping interval.
const TOO_MANY: &[u8] = b"too_many_pings";
/// Length of a PING frame, and of a GOAWAY frame without text. A write that is only a PING answers the client's ping,
/// and does not count as data.
const SMALL_FRAME_BYTES: usize = 17;
const PING: u8 = 6;
const GOAWAY: [u8; 9] = [0, 0, 8, 7, 0, 0, 0, 0, 0];

pub(super) struct Activity {
    heard: AtomicBool,
    /// Minimum time between two pings; zero means no limit.
    min_time: Duration,
    pings: Mutex<Pings>,
    too_many: AtomicBool,
}

#[derive(Debug, Default)]
struct Pings {
    last: Option<Instant>,
    strikes: u32,
    /// The server sent data since the last ping.
    spoke: bool,
}

// === impl Activity ===

impl Activity {
    pub(super) fn new(min_time: Duration) -> Self {
        Self { heard: AtomicBool::new(false), min_time, pings: Mutex::default(), too_many: AtomicBool::new(false) }
    }

    pub(super) fn heard(&self) {
        self.heard.store(true, Ordering::Relaxed);
    }

    /// Whether anything was received since the last call.
    pub(super) fn take_heard(&self) -> bool {
        self.heard.swap(false, Ordering::Relaxed)
    }

    pub(super) fn pinged(&self) {
        if !self.min_time.is_zero() && self.pings.lock().came(Instant::now(), self.min_time) {
            self.too_many.store(true, Ordering::Relaxed);
        }
    }

    pub(super) fn has_too_many(&self) -> bool {
        self.too_many.load(Ordering::Relaxed)
    }

    /// Inspects what is about to be written. If it ends with the GOAWAY for too many pings, returns a replacement that
    /// says so, because h2 cannot add a text.
    pub(super) fn written(&self, bytes: &[u8]) -> Option<Vec<u8>> {
        if self.min_time.is_zero() {
            return None;
        }
        if !self.has_too_many() {
            let only_answers = bytes.len() == SMALL_FRAME_BYTES && bytes[3] == PING;
            self.pings.lock().spoke |= !only_answers;
            return None;
        }
        let (before, frame) = bytes.split_at_checked(bytes.len().checked_sub(SMALL_FRAME_BYTES)?)?;
        let code_and_stream = frame.strip_prefix(&GOAWAY)?;
        let mut head = GOAWAY;
        head[2] += TOO_MANY.len() as u8;
        Some([before, &head, code_and_stream, TOO_MANY].concat())
    }
}

// === impl Pings ===

impl Pings {
    /// Counts a ping. Returns true if it is one too many.
    fn came(&mut self, now: Instant, min_time: Duration) -> bool {
        let last = self.last.replace(now);
        if std::mem::take(&mut self.spoke) {
            self.strikes = 0;
            return false;
        }
        self.strikes += u32::from(last.is_some_and(|last| now < last + min_time));
        self.strikes > MAX_STRIKES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pings_that_come_too_soon_are_counted_until_the_server_speaks() {
        let (start, min_time) = (Instant::now(), Duration::from_secs(5));
        let at = |secs: u64| start + Duration::from_secs(secs);
        let mut pings = Pings::default();
        assert!((0..100).all(|nth| !pings.came(at(nth * 5), min_time)), "in time");
        assert!(!pings.came(at(496), min_time) && !pings.came(at(497), min_time));
        pings.spoke = true;
        assert!(!pings.came(at(498), min_time) && !pings.came(at(499), min_time) && !pings.came(at(500), min_time));
        assert!(pings.came(at(501), min_time));
    }

    #[test]
    fn the_last_words_say_why() {
        let activity = Activity::new(Duration::from_secs(5));
        let goaway = [GOAWAY.as_slice(), &[0, 0, 0, 1, 0, 0, 0, 11]].concat();
        assert_eq!(activity.written(&goaway), None);
        activity.too_many.store(true, Ordering::Relaxed);
        assert_eq!(activity.written(b"anything else that is written"), None);
        let said = activity.written(&[b"before".as_slice(), &goaway].concat()).unwrap();
        assert!(said.starts_with(b"before\0\0\x16\x07") && said.ends_with(b"\0\0\0\x0btoo_many_pings"));
        assert_eq!(Activity::new(Duration::ZERO).written(&goaway), None);
    }
}
