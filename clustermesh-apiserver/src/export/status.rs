//! The status of the API server: text for people (`/status`) and metrics for Prometheus.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clustermesh::Own;
use kvstore::Client;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;
use reflector::Freshness;
use runtime::Readiness;
use runtime::metrics::{counter, gauge};
use statedb::Reader;
use statedb::reconciler::Handle;
use tables::{Alarm, Export, Rejected};
use wire::Source;
use wire::key::Resource;

use super::listeners::Exposure;

/// How many refused keys and how many alarms are shown.
const SHOWN: usize = 10;

/// Where the exports come from.
#[derive(Clone)]
pub(super) enum Origin {
    /// The cluster's own store. The client knows the state of the connection.
    Kvstore(Arc<Client>),
    /// Kubernetes objects in this directory.
    Manifests(PathBuf),
}

/// Everything that the status is computed from.
#[derive(Clone)]
pub(super) struct Status {
    pub(super) own: Own,
    pub(super) listeners: Vec<(String, Exposure)>,
    pub(super) origin: Origin,
    pub(super) freshness: Freshness,
    pub(super) readiness: Readiness,
    pub(super) exports: Reader<Export>,
    pub(super) writer: Handle<Export>,
    pub(super) rejected: Reader<Rejected>,
    /// Says which clients of the store were refused.
    pub(super) refusals: Arc<dyn Fn() -> Vec<String> + Send + Sync>,
    pub(super) alarms: Reader<Alarm>,
}

// === impl Status ===

impl Status {
    /// At least one line for each part that can fail.
    pub(super) fn text(&self) -> String {
        let mut text = String::new();
        let mut last = "";
        let mut line = |name: &'static str, value: String| {
            // Of consecutive lines with the same name, only the first shows it.
            let label = if last == name { String::new() } else { format!("{name}:") };
            last = name;
            // Writing to a string never fails.
            let _ = writeln!(text, "{label:<12}{value}");
        };
        line("Cluster", format!("{}, id {} of {}", self.own.name, self.own.id, self.own.layout.max_clusters()));
        line(
            "Ready",
            match self.readiness.waiting().join(", ") {
                waiting if waiting.is_empty() => "yes".to_owned(),
                waiting => format!("no: waiting for {waiting}"),
            },
        );
        for (url, exposure) in &self.listeners {
            line("Listener", format!("{url} ({exposure})"));
        }
        (self.refusals)().into_iter().for_each(|refused| line("Clients", refused));
        line("Source", self.source());
        for (resource, count, age) in self.exported() {
            let age = age.map(|age| format!(", as of {} s ago", age.as_secs())).unwrap_or_default();
            line("Exported", format!("{count} {}{age}", short(resource)));
        }
        let writer = self.writer.summary();
        let error = writer.last_error.map(|error| format!(": {error}")).unwrap_or_default();
        line("Writing", format!("{} keys wait, {} failed{error}", writer.backlog, writer.failing));
        let (rejected, alarms) = (self.rejected.snapshot(), self.alarms.snapshot());
        line("Refused", format!("{} keys of the source", rejected.len()));
        rejected.iter().take(SHOWN).for_each(|row| line("Refused", row.error.to_string()));
        alarms.iter().take(SHOWN).for_each(|row| line("Alarm", row.message.to_string()));
        text
    }

    fn source(&self) -> String {
        let client = match &self.origin {
            Origin::Kvstore(client) => client,
            Origin::Manifests(directory) => return format!("the manifests in {}", directory.display()),
        };
        let status = client.connection_status();
        let since = status.last_success.map(|at| at.elapsed().as_secs());
        match (status.connected, since, status.last_error) {
            (true, ..) => "the cluster's store, which answers".to_owned(),
            (false, Some(since), Some(error)) => {
                format!("the cluster's store, last answer {since} s ago; what was exported stays: {error}")
            }
            (false, _, Some(error)) => format!("the cluster's store, which has not answered yet: {error}"),
            (false, ..) => "the cluster's store, which has not been asked yet".to_owned(),
        }
    }

    /// For each resource: the number of exported keys, and how old the data may be.
    fn exported(&self) -> Vec<(Resource, usize, Option<Duration>)> {
        let ages = self.freshness.ages(runtime::now());
        let rows = self.exports.snapshot();
        let count = |resource| {
            let prefix: Arc<str> = format!("{}/", Source::State.base(resource)).into();
            let rows = rows.iter_from(&prefix).take_while(|row| row.key.starts_with(&*prefix));
            let age = ages.iter().find(|age| age.resource == short(resource)).and_then(|age| age.age);
            (resource, rows.count(), age)
        };
        Resource::ALL.into_iter().map(count).collect()
    }
}

/// The resource without its version: `nodes`.
fn short(resource: Resource) -> &'static str {
    resource.path().trim_end_matches("/v1")
}

impl Collector for Status {
    /// The families are not known in advance, and a registry accepts collectors without descriptions.
    fn desc(&self) -> Vec<&Desc> {
        Vec::new()
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let cluster = self.own.name.to_string();
        let rows = self.exports.snapshot();
        let done = |resource: Resource| {
            let canary = wire::synced::key(&self.own.name, Source::State, resource);
            let done = rows.get(&canary.into()).is_some();
            (vec![resource.path().to_owned(), cluster.clone(), "write".to_owned()], f64::from(u8::from(done)))
        };
        let exported = self.exported();
        let count = |(resource, count, _): &(Resource, usize, _)| (vec![resource.path().to_owned()], *count as f64);
        let age = |(resource, _, age): &(Resource, usize, Option<Duration>)| {
            Some((vec![resource.path().to_owned()], (*age)?.as_secs_f64()))
        };
        let writer = self.writer.summary();
        let of_cluster = |value: f64| vec![(vec![cluster.clone()], value)];
        vec![
            gauge(
                "cilium_clustermesh_apiserver_kvstore_initial_sync_completed",
                "Whether everything of a scope was written, and its canary",
                &["scope", "source_cluster", "action"],
                Resource::ALL.into_iter().map(done).collect(),
            ),
            gauge(
                "cilium_clustermesh_apiserver_kvstore_sync_queue_size",
                "Keys that wait to be written",
                &["source_cluster"],
                of_cluster(writer.backlog as f64),
            ),
            counter(
                "cilium_clustermesh_apiserver_kvstore_sync_errors_total",
                "Tries to write a key that failed",
                &["source_cluster"],
                of_cluster(writer.errors as f64),
            ),
            gauge(
                "causeway_apiserver_exported_keys",
                "Keys that other clusters can read",
                &["scope"],
                exported.iter().map(count).collect(),
            ),
            gauge(
                "causeway_apiserver_source_age_seconds",
                "How old what is exported may be",
                &["scope"],
                exported.iter().filter_map(age).collect(),
            ),
            gauge(
                "causeway_apiserver_alarms",
                "Alarms that are on",
                &[],
                vec![(Vec::new(), self.alarms.snapshot().len() as f64)],
            ),
        ]
    }
}
