//! Fails a test with encryption if any protected packet was in the clear on the underlay.

use std::cell::RefCell;

use anyhow::{Result, ensure};
use testbed::{Tapped, Wiretap};

/// It panics when it is dropped, if it has seen such a packet.
#[derive(Default)]
pub(crate) struct Capture(RefCell<Option<(Tapped, Wiretap)>>);

impl Capture {
    /// Judges what it has seen so far, and goes on with these packets.
    pub(crate) fn listen(&self, tapped: Tapped) -> Result<()> {
        self.end()?;
        self.0.replace(Some((tapped.clone(), Wiretap::at(tapped)?)));
        Ok(())
    }

    /// Runs something that sends in the clear on purpose, and fails unless the capture notices.
    pub(crate) fn expecting_clear(&self, work: impl FnOnce() -> Result<()>) -> Result<()> {
        let Some(tapped) = self.end()? else { return work() };
        let wiretap = Wiretap::at(tapped.clone())?;
        work()?;
        ensure!(!wiretap.stop()?.clear.is_empty(), "the capture has missed packets in the clear");
        self.listen(tapped)
    }

    pub(crate) fn end(&self) -> Result<Option<Tapped>> {
        let Some((tapped, wiretap)) = self.0.take() else { return Ok(None) };
        let clear = wiretap.stop()?.clear;
        ensure!(clear.is_empty(), "in the clear on the underlay: {}", clear.join("; "));
        Ok(Some(tapped))
    }
}

impl Drop for Capture {
    fn drop(&mut self) {
        if let Err(error) = self.end() {
            assert!(std::thread::panicking(), "{error:#}");
        }
    }
}
