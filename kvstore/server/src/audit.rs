//! Audit records: who changed permissions, and whose requests were refused. They are log lines with the tracing target
//! `audit`, and never contain passwords, hashes or tokens.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Instant,
};

use crate::core::{Caller, Failure};

/// Refusals logged per second, at most: a client that is refused thousands of times must not fill the disk.
const LINES_A_SECOND: u64 = 20;

/// Logs refused requests, rate-limited.
#[derive(Debug)]
pub(crate) struct Refusals {
    began: Instant,
    second: AtomicU64,
    lines: AtomicU64,
}

// === impl Refusals ===

impl Default for Refusals {
    fn default() -> Self {
        Self { began: Instant::now(), second: AtomicU64::new(0), lines: AtomicU64::new(0) }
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
        if denied && self.has_room() {
            let who = caller.name().unwrap_or_default();
            tracing::warn!(target: "audit", who, what, reason = %failure, "refused");
        }
        denied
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
