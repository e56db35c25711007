//! The task that runs the rounds.

use std::collections::BTreeSet;
use std::time::Duration;

use statedb::{Reader, Writer};
use tables::{Alarm, NodeRow, replace_alarms};

use crate::Encryption;

/// Between rounds while a handshake is expected or a round has failed, and otherwise.
const BUSY: Duration = Duration::from_millis(200);
const IDLE: Duration = Duration::from_secs(2);
/// Without a change, the pause is at least this many times as long as a round, when busy and otherwise.
const SHARE: (u32, u32) = (10, 200);
/// Between two looks at the kernel's messages and the key file.
const LOOK: Duration = Duration::from_millis(500);

pub(crate) async fn run(encryption: Encryption, nodes: Reader<NodeRow>, alarms: Writer<Alarm>) {
    let (mut changes, mut raised) = (nodes.watch(), BTreeSet::new());
    loop {
        let (began, snapshot, shared) = (runtime::now(), nodes.snapshot(), encryption.clone());
        // Thousands of peers take a while.
        let round = tokio::task::spawn_blocking(move || {
            let failure = shared.reconcile(&snapshot).err();
            let reconciler = shared.reconciler.lock();
            let mut notices = reconciler.notices(began);
            let is_busy = failure.is_some() || reconciler.is_busy(began);
            notices.extend(
                failure.map(|error| Alarm::new("encryption/kernel", format!("cannot set up encryption: {error:#}"))),
            );
            (notices, is_busy, reconciler.published())
        });
        let (notices, is_busy, published) =
            round.await.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
        // Only now: others use a key as soon as they see it.
        encryption.published.send_if_modified(|known| std::mem::replace(known, published) != *known);
        replace_alarms(&alarms, &mut raised, notices);
        let cost = runtime::now() - began;
        runtime::sleep(cost).await;
        tokio::select! {
            () = changes.changed() => {}
            () = news(&encryption) => {}
            () = encryption.wake.notified() => {}
            () = runtime::sleep(if is_busy { BUSY.max(cost * SHARE.0) } else { IDLE.max(cost * SHARE.1) }) => {}
        }
    }
}

/// The pause between rounds grows with their cost, and pods are cut off while a rule or a key is missing.
async fn news(encryption: &Encryption) {
    loop {
        runtime::sleep(LOOK).await;
        if encryption.reconciler.try_lock().is_some_and(|mut reconciler| reconciler.has_news()) {
            return;
        }
    }
}
