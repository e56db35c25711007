//! Has Envoy's listeners in place before rows lead to them.

use std::time::Duration;

use statedb::{Initializer, Writer};
use tables::{Alarm, PolicyListener};
use tokio::sync::watch;

use crate::{Listeners, RowOp};

/// Longest wait for Envoy. After it the rows are written all the same, and refuse connections until their listeners are there.
const ANSWER: Duration = Duration::from_secs(5);
const ALARM: &str = "policy/proxy-ports";

/// The node's Envoy, as policy sees it.
pub struct Proxy {
    /// Hands out its ports.
    pub ports: Listeners,
    /// Whether no other program listens at a port.
    pub is_free: fn(u16) -> bool,
    /// What it is to serve.
    pub listeners: Writer<PolicyListener>,
    /// Policy as a source of that table. It is announced before Envoy is served, which would lose its listeners otherwise.
    pub announced: Option<Initializer<PolicyListener>>,
    /// The revision of that table that it has accepted or refused, or that it is not there to answer.
    pub answered: watch::Receiver<u64>,
    /// For rows that get no port.
    pub alarms: Writer<Alarm>,
}

impl Proxy {
    /// Gives the rows their ports, and waits for their listeners. Returns the ports that are no longer needed afterwards.
    pub(super) async fn prepare(&mut self, ops: &mut [RowOp]) -> Vec<u16> {
        let changes = self.ports.assign(ops, self.is_free);
        match self.ports.without_port() {
            0 => drop(self.alarms.delete(&ALARM.into())),
            rows => {
                let message = format!(
                    "no port is free for another listener of Envoy, so {rows} combinations of peer and port allow nothing: \
                     let more peers have the same rules for layer 7"
                );
                self.alarms.upsert(Alarm::new(ALARM, message));
            }
        }
        if !changes.upserts.is_empty() {
            let revision = self.listeners.write(|txn| {
                changes.upserts.into_iter().for_each(|listener| _ = txn.upsert(listener));
                txn.revision()
            });
            let answered = self.answered.wait_for(|answered| *answered >= revision);
            if tokio::time::timeout(ANSWER, answered).await.is_err() {
                tracing::warn!("Envoy has not acknowledged its new rules yet; policy goes on without that");
            }
        }
        changes.deletes
    }

    pub(super) fn release(&self, ports: &[u16]) {
        if !ports.is_empty() {
            self.listeners.write(|txn| ports.iter().for_each(|port| drop(txn.delete(port))));
        }
    }

    /// All rows are known.
    pub(super) fn complete(&mut self) {
        self.ports.forget_restored();
        self.announced.take().into_iter().for_each(Initializer::done);
    }
}
