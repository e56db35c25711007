//! Raises an alarm when somebody else writes this node's keys. The store cannot prevent that: all hosts of a cluster have one
//! role, because Cilium's keys of addresses and identities do not say whose they are.

use std::time::Duration;

use reflector::ForeignWrite;
use statedb::Writer;
use tables::Alarm;
use tokio::sync::watch;

const ALARM: &str = "kvstore/foreign-writes";

/// The alarm stays for this long after the last write, which is undone within a second.
const SHOWN: Duration = Duration::from_secs(600);

/// Runs until the future is dropped.
pub(super) async fn run(mut writes: watch::Receiver<Option<ForeignWrite>>, alarms: Writer<Alarm>) {
    let mut until = None;
    loop {
        tokio::select! {
            Ok(()) = writes.changed() => {
                let Some(ForeignWrite { key, count }) = writes.borrow_and_update().clone() else { continue };
                let message = format!(
                    "somebody else changed or deleted keys of this node {count} times, last {key}; they were written again. \
                     Look for a host with this node's name or pod range, and at who may write to the store"
                );
                tracing::warn!(alarm = ALARM, message, "alarm");
                alarms.upsert(Alarm::notice(ALARM, message));
                until = Some(runtime::now() + SHOWN);
            }
            () = runtime::sleep_until(until) => {
                alarms.delete(&ALARM.into());
                until = None;
            }
        }
    }
}
