//! Ctrl-C takes the run down, whatever it is doing.

use std::path::Path;

use anyhow::{Context, Result};
use nix::sys::signal::{SigSet, Signal};

use crate::{Ledger, take_down};

/// A thread that takes the run down on SIGINT, SIGTERM or SIGHUP, and ends the process.
pub(crate) fn take_down_on_signal(ledger: &Path) -> Result<()> {
    let mut signals = SigSet::empty();
    for signal in [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP] {
        signals.add(signal);
    }
    // Before any thread is started, so that all inherit it.
    signals.thread_block().context("block signals")?;
    let ledger = ledger.to_owned();
    std::thread::spawn(move || {
        let Ok(signal) = signals.wait() else { return };
        eprintln!("\n{signal}: taking everything down");
        let code = match Ledger::open(&ledger) {
            Ok(Some(left)) => match take_down(&left) {
                Ok(_) => 130,
                Err(error) => {
                    eprintln!("error: {error:#}; repeat with --down");
                    1
                }
            },
            _ => 130,
        };
        #[expect(clippy::disallowed_methods, reason = "other threads are in the middle of work that was just removed")]
        std::process::exit(code);
    });
    Ok(())
}
