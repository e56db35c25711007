//! Sends the rows of a table of writes to the API server.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use serde_json::Value;
use statedb::reconciler::{self, Handle, Op, Options};
use statedb::{Reader, Snapshot, Writer};
use tables::Alarm;
use tokio::sync::watch;

use super::row::{Action, Write};
use crate::api_server::{Connection, MULTI_CLUSTER, RequestError};

const OPTIONS: Options = Options {
    // Requests in flight. Every node has as many.
    batch: 4,
    backoff: Duration::from_secs(1),
    max_backoff: Duration::from_secs(60),
    // Restores what somebody has changed, and Events, which expire after an hour.
    resync: Duration::from_secs(1800),
};

struct Target {
    connection: Connection,
    alarm: Arc<str>,
    alarms: Writer<Alarm>,
    /// The last error of each write that has not succeeded yet.
    failing: watch::Sender<Failures>,
    /// What users notice of those.
    effect: &'static str,
}

/// Errors by path.
pub type Failures = BTreeMap<Arc<str>, String>;

/// Carries out the writes until the future is dropped. While some fail, the alarm `k8s/writes/NAME` says why.
pub async fn reconcile(name: &str, connection: Connection, writes: Reader<Write>, alarms: Writer<Alarm>) {
    let alarm = format!("k8s/writes/{name}").into();
    let target =
        Target { connection, alarm, alarms, failing: watch::Sender::default(), effect: "Traffic is not affected" };
    reconciler::run(writes, target, Handle::new(OPTIONS)).await;
}

/// The same for the objects by which Envoy routes.
pub async fn reconcile_routing(
    connection: Connection,
    writes: Reader<Write>,
    alarms: Writer<Alarm>,
    failing: watch::Sender<Failures>,
) {
    let effect = "Changes of the Ingresses or Gateways that need it have no effect";
    let target = Target { connection, alarm: "k8s/writes/ingresses".into(), alarms, failing, effect };
    reconciler::run(writes, target, Handle::new(OPTIONS)).await;
}

async fn send(connection: &Connection, op: &Op<Write>) -> Result<(), RequestError> {
    let Op::Update(write) = op else { return Ok(()) };
    let answer = match write.action {
        Action::Create => create(connection, write).await,
        Action::Replace => connection.replace(&write.path, &write.body).await,
        Action::Delete => connection.delete_if(&write.path, &write.body).await,
        Action::Apply => connection.apply(&write.path, &write.body).await,
        Action::Patch => connection.patch(&write.path, &write.body).await,
    };
    match (write.action, answer) {
        // The object exists. Or it has changed or gone, and a watch brings another row.
        (Action::Create | Action::Patch | Action::Replace | Action::Delete, Err(RequestError::Conflict(_)))
        | (Action::Patch | Action::Replace | Action::Delete, Err(RequestError::NotFound(_))) => Ok(()),
        // The object would be deleted with its namespace.
        (_, Err(RequestError::Refused(why))) if why.contains("because it is being terminated") => Ok(()),
        (_, answer) => answer.map(drop),
    }
}

/// Older definitions of the Multi-Cluster Services API have only its first version, with the same fields.
async fn create(connection: &Connection, write: &Write) -> Result<Value, RequestError> {
    let [new, old] = MULTI_CLUSTER;
    match connection.create(&write.path, &write.body).await {
        Err(RequestError::NotFound(_)) if write.body["apiVersion"] == *new => {
            let mut body = write.body.clone();
            body["apiVersion"] = (*old).into();
            connection.create(&write.path.replacen(new, old, 1), &body).await
        }
        answer => answer,
    }
}

// === impl Target ===

impl reconciler::Target<Write> for Target {
    type Error = RequestError;

    async fn apply(&mut self, batch: &[Op<Write>]) -> Vec<Result<(), RequestError>> {
        let results = join_all(batch.iter().map(|op| send(&self.connection, op))).await;
        for (Op::Update(write) | Op::Delete(write), result) in batch.iter().zip(&results) {
            self.failing.send_if_modified(|failing| match result {
                Ok(()) => failing.remove(&write.path).is_some(),
                Err(error) => failing.insert(Arc::clone(&write.path), error.to_string()).is_none(),
            });
        }
        let failing = self.failing.borrow();
        if let Some((path, error)) = failing.first_key_value() {
            let message = format!("cannot write {path}: {error}. {}; failing writes: {}", self.effect, failing.len());
            self.alarms.upsert(Alarm::notice(Arc::clone(&self.alarm), message));
        } else {
            self.alarms.delete(&self.alarm);
        }
        results
    }

    /// Kubernetes deletes our objects with their owners.
    async fn prune(&mut self, _: &Snapshot<Write>) -> Result<usize, RequestError> {
        Ok(0)
    }
}

impl Drop for Target {
    fn drop(&mut self) {
        self.alarms.delete(&self.alarm);
    }
}
