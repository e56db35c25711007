//! Waits for the timers of the product: holds, leases and back-offs.
//!
//! In a demo whose processes share a scaled clock, that clock runs faster meanwhile. Convergence after a repair is always
//! judged in real time, and the timeouts of the network are not scaled.

use std::time::Duration;

use anyhow::Result;

use super::Run;
use crate::clock::Clock;

/// The shortest lease, 25 s, then lasts six seconds: a busy machine still renews it in time.
const SCALE: u32 = 4;
/// Processes read the clock's file twice within this time.
const NOTICED: Duration = Duration::from_millis(100);

impl Run {
    /// Does `work` while the clock runs faster. Its second argument is by how much.
    pub(crate) fn hurry<T>(&mut self, work: impl FnOnce(&mut Self, u32) -> Result<T>) -> Result<T> {
        let Some(clock) = Clock::shared(&self.demo.mesh) else { return work(self, 1) };
        self.log_status(format!("the clock runs {SCALE} times as fast"));
        clock.set(&format!("scale={SCALE}"))?;
        std::thread::sleep(NOTICED);
        let done = work(self, SCALE);
        clock.set("")?;
        std::thread::sleep(NOTICED);
        done
    }

    /// Lets this much of the product's time pass.
    pub(crate) fn let_pass(&mut self, time: Duration) -> Result<()> {
        self.hurry(|_, scale| {
            std::thread::sleep(time / scale);
            Ok(())
        })
    }

    /// Waits until a condition holds, for at most this much of the product's time.
    pub(crate) fn wait_for_timer<T>(
        &mut self,
        what: &str,
        within: Duration,
        look: impl Fn(&Self) -> Result<T>,
    ) -> Result<T> {
        look(self).or_else(|_| self.hurry(|run, scale| testbed::wait_until(what, within / scale, || look(run))))
    }
}
