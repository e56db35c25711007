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
                let Some(message) = writes.borrow_and_update().as_ref().map(message) else { continue };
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

fn message(ForeignWrite { key, count, are_deletes }: &ForeignWrite) -> String {
    let advice = match are_deletes {
        true => {
            "That is expected after the node was removed while it ran, by `kubectl delete node` or `causeway node remove`. \
             Otherwise look"
        }
        false => "Look",
    };
    format!(
        "somebody else changed or deleted keys of this node {count} times, last {key}; they were written again. \
         {advice} for a host with this node's name or pod range, and at who may write to the store"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The alarm sent people to look for an intruder after they had deleted a Node themselves.
    #[test]
    fn deletes_have_a_harmless_cause_and_changes_do_not() {
        let said = |are_deletes| message(&ForeignWrite { key: "k".into(), count: 1, are_deletes });
        assert!(said(true).contains("kubectl delete node") && !said(false).contains("kubectl"));
    }
}
