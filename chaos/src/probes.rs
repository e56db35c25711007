//! Sends traffic on every path and logs what arrives.

use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use testbed::demo::Demo;
use testbed::flow::Flow;
use testbed::stream::Stream;

use crate::checks::ProbeLog;
use crate::paths::{self, Path};

/// Datagrams a second on each path, unless the demo was started with another rate.
pub(crate) const RATE: u32 = 100;
/// A connection exchanges a number for every so many datagrams of a flow.
const DATAGRAMS_PER_ECHO: u32 = 5;

/// Running probes.
#[derive(Default)]
pub(crate) struct Probes {
    flows: Vec<(Path, Flow)>,
    streams: Vec<(Path, Stream)>,
}

// === impl Probes ===

impl Probes {
    /// Starts the paths that `wanted` chooses.
    pub(crate) fn start(&mut self, demo: &Demo, wanted: impl Fn(&Path) -> bool) -> Result<()> {
        let rate = demo.mesh.plan.probe_rate.unwrap_or(RATE);
        for path in paths::all().into_iter().filter(&wanted) {
            let (from, to) = (demo.pod(path.from)?, demo.pod(path.to)?);
            let flow = Flow::through(&path.name(), from, to, path.target(demo)?, rate)?;
            self.flows.push((path, flow));
        }
        for path in paths::streams().into_iter().filter(&wanted) {
            let (from, to) = (demo.pod(path.from)?, demo.pod(path.to)?);
            let stream = Stream::with_pace(
                &path.name(),
                from,
                to,
                path.target(demo)?,
                DATAGRAMS_PER_ECHO * Duration::from_secs(1) / rate,
            )?;
            self.streams.push((path, stream));
        }
        Ok(())
    }

    /// Adds a flow that was started by hand.
    pub(crate) fn add(&mut self, path: Path, flow: Flow) {
        self.flows.push((path, flow));
    }

    /// Breaks one connection, to show that this is noticed.
    pub(crate) fn break_a_stream(&self) -> Result<()> {
        let (_, stream) = self.streams.first().context("there is a connection")?;
        stream.break_off()
    }

    /// Stops the paths that `wanted` chooses; what they logged.
    pub(crate) fn stop(&mut self, wanted: impl Fn(&Path) -> bool) -> Result<Vec<ProbeLog>> {
        let (flows, kept): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.flows).into_iter().partition(|(path, _)| wanted(path));
        self.flows = kept;
        let (streams, kept): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.streams).into_iter().partition(|(path, _)| wanted(path));
        self.streams = kept;
        let flow = |(path, flow): (Path, Flow)| -> Result<ProbeLog> {
            let report = flow.stop().with_context(|| path.name())?;
            Ok(ProbeLog::Flow { path, report })
        };
        let stream = |(path, stream): (Path, Stream)| -> Result<ProbeLog> {
            let report = stream.stop().with_context(|| path.name())?;
            Ok(ProbeLog::Stream { path, report })
        };
        // Each waits a moment for what is on its way: all at once.
        std::thread::scope(|scope| {
            let flows: Vec<_> = flows.into_iter().map(|one| scope.spawn(move || flow(one))).collect();
            let streams = streams.into_iter().map(|one| scope.spawn(move || stream(one)));
            let running = flows.into_iter().chain(streams.collect::<Vec<_>>());
            running.map(|thread| thread.join().map_err(|_| anyhow!("a probe died"))?).collect()
        })
    }
}
