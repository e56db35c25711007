//! What cannot be set up is an alarm, and is tried again. Pods keep their network meanwhile.

use std::time::Duration;

use anyhow::Result;
use runtime::Tasks;
use statedb::Writer;
use tables::Alarm;

/// How often devices, files and sockets are looked at.
pub(super) const INTERVAL: Duration = Duration::from_secs(2);

/// A failure that leaves the node healthy.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Notice(pub(crate) String);

pub(super) fn report(alarms: &Writer<Alarm>, name: &str, result: Result<()>) {
    let name = format!("traffic/{name}");
    match result {
        Ok(()) => drop(alarms.delete(&name.into())),
        Err(error) => {
            alarms.upsert(Alarm { degrades: !error.is::<Notice>(), ..Alarm::new(name, format!("{error:#}")) });
        }
    }
}

/// Does a step now, before any pod is connected, and then regularly.
pub(super) fn repeat(
    tasks: &Tasks,
    name: &'static str,
    alarms: Writer<Alarm>,
    mut step: impl FnMut() -> Result<()> + Send + 'static,
) {
    report(&alarms, name, step());
    tasks.spawn(name, async move {
        loop {
            runtime::sleep(INTERVAL).await;
            report(&alarms, name, step());
        }
    });
}
