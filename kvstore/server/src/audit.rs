//! Audit records: who changed permissions, and whose requests were refused. They are log lines with the tracing target
//! `audit`, and never contain passwords, hashes or tokens.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Instant,
};

use parking_lot::Mutex;

use crate::core::{Caller, Failure};

/// Refusals logged per second, at most: a client that is refused thousands of times must not fill the disk.
const LINES_A_SECOND: u64 = 20;

/// Logs refused requests, rate-limited.
#[derive(Debug)]
pub(crate) struct Refusals {
    began: Instant,
    second: AtomicU64,
    lines: AtomicU64,
    /// How many were refused for lack of permission, and the last one's user and method.
    denied: Mutex<Option<(u64, String, String)>>,
}

// === impl Refusals ===

impl Default for Refusals {
    fn default() -> Self {
        Self { began: Instant::now(), second: AtomicU64::new(0), lines: AtomicU64::new(0), denied: Mutex::default() }
    }
}

impl Refusals {
    /// Logs a request that was refused for lack of permission. Returns false if it was refused for another reason.
    pub(crate) fn refused(&self, caller: &Caller, what: &str, failure: Failure) -> bool {
        let denied = match failure {
            Failure::PermissionDenied | Failure::InvalidAuthToken | Failure::UserEmpty => true,
            // In a request about another user, this error means that the other user does not exist. It says nothing
            // about the caller.
            Failure::UserNotFound => !what.starts_with("Auth/User"),
            _ => false,
        };
        if !denied {
            return false;
        }
        let who = caller.name().unwrap_or_default();
        let mut last = self.denied.lock();
        *last = Some((last.as_ref().map_or(0, |(count, ..)| *count) + 1, who.to_owned(), what.to_owned()));
        drop(last);
        if self.has_room() {
            tracing::warn!(target: "audit", who, what, reason = %failure, "refused");
        }
        true
    }

    /// How many requests were refused for lack of permission, and whose was the last; `None` if none was.
    pub(crate) fn summary(&self) -> Option<String> {
        let (count, who, what) = self.denied.lock().clone()?;
        Some(format!("{count} requests were denied, last {what} of user {who:?}"))
    }

    /// Logs a failed password check.
    pub(crate) fn not_authenticated(&self, user: &str, failure: Failure) {
        if self.has_room() {
            tracing::warn!(target: "audit", who = user, what = "Authenticate", reason = %failure, "refused");
        }
    }

    fn has_room(&self) -> bool {
        let second = self.began.elapsed().as_secs();
        if self.second.swap(second, Ordering::Relaxed) != second {
            let lines = self.lines.swap(0, Ordering::Relaxed);
            if lines > LINES_A_SECOND {
                tracing::warn!(target: "audit", left_out = lines - LINES_A_SECOND, "more was refused in a second");
            }
        }
        self.lines.fetch_add(1, Ordering::Relaxed) < LINES_A_SECOND
    }
}
