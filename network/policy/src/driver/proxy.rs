//! Has Envoy's listeners in place before rows lead to them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use statedb::{Initializer, Writer};
use tables::{Alarm, PolicyListener};
use tokio::sync::watch;

use crate::{Core, Lack, Listeners, RowOp};

/// Longest wait for Envoy. After it the rows are written all the same, and refuse connections until their listeners are there.
const ANSWER: Duration = Duration::from_secs(5);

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
    /// For rows that get no listener.
    pub alarms: Writer<Alarm>,
    /// The names of its alarms.
    pub raised: BTreeSet<Arc<str>>,
}

impl Proxy {
    /// Gives the rows their ports, and waits for their listeners. Returns the ports that are no longer needed afterwards.
    pub(super) async fn prepare(&mut self, ops: &mut Vec<RowOp>, core: &Core) -> Vec<u16> {
        ops.splice(..0, self.ports.take_retries());
        let changes = self.ports.assign(ops, self.is_free, |set| core.namespace_of(set));
        let alarms = self.alarms();
        tables::replace_alarms(&self.alarms, &mut self.raised, alarms);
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

    /// A namespace's limit does not degrade the agent: anybody with a namespace can reach it.
    fn alarms(&self) -> Vec<Alarm> {
        let mebibytes = self.ports.limit().mebibytes;
        let of_namespace = |namespace: &str, result: &str| {
            let message = format!(
                "the rules for layer 7 of the pods in {namespace} need more than {mebibytes} MiB of Envoy, so {result}: use fewer \
                 different rules or smaller expressions, or raise --envoy-namespace-limit"
            );
            Alarm::notice(format!("policy/proxy-limit/{namespace}"), message)
        };
        let refused = self.ports.refusals().map(|(lack, rows)| {
            let result = format!("{rows} combinations of peer and port allow nothing");
            let advice = "let more peers have the same rules for layer 7";
            match lack {
                Lack::Port => Alarm::new(
                    "policy/proxy-ports",
                    format!("no port is free for another listener of Envoy, so {result}: {advice}"),
                ),
                Lack::Room(namespace) => of_namespace(namespace, &result),
            }
        });
        let reported =
            self.ports.beyond_limit().map(|it| of_namespace(it, "some will allow nothing with newer defaults"));
        refused.chain(reported).collect()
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
