//! Lists the objects of a kind, then follows their changes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use kube::api::{ListParams, WatchEvent, WatchParams};
use kube::core::Request;
use runtime::Backoff;
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::mpsc::Sender;

use super::connection::Connection;
use super::known_objects::{KnownObjects, Revision};
use super::requests::RequestError;
use super::watched_kinds::WatchedKind;

/// Number of updates that may wait for their receiver. The API server sends faster than that only at first.
pub(crate) const WAITING: usize = 256;
/// Objects in a page of a list. A page of large objects takes a few megabytes.
const PAGE: u32 = 500;
/// Shortest and longest wait after a failed request.
const RETRY: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(30));
/// Failures in a row before there is an alarm. An API server that restarts is back by then.
const FAILURES_BEFORE_ALARM: u32 = 5;
/// Shortest duration of a watch in seconds. It is at most twice as long, so that the watches of many agents end at
/// different times.
const WATCH: u32 = 300;
/// Longest silence of a watch. The API server sends a bookmark about every minute, so the connection is dead after it.
const SILENCE: Duration = Duration::from_secs(150);
/// Pause between two requests, in case a server ends each watch at once.
const BREAK: Duration = Duration::from_millis(50);
/// Interval between two looks for a CustomResourceDefinition that does not exist.
const ABSENT: Duration = Duration::from_secs(30);

/// What a task has found out about a kind.
#[derive(Debug)]
pub(crate) enum Update {
    /// An object is new or has changed. The name includes the namespace.
    Changed { kind: &'static str, name: Arc<str>, object: Value },
    /// An object was deleted.
    Deleted { kind: &'static str, name: Arc<str> },
    /// All objects of the kind have been sent.
    Listed(&'static str),
    /// Something that somebody should look at; `None`: no longer.
    Trouble { kind: &'static str, message: Option<String> },
}

/// Why a request has failed.
enum Failure {
    /// The API server does not have the kind in this version.
    Absent,
    /// The API server no longer has the changes since our revision.
    Expired,
    /// Anything else.
    Other(String),
    /// The receiver is gone.
    Stopped,
}

#[derive(Deserialize)]
struct List {
    metadata: ListMetadata,
    /// `null` if there are none.
    items: Option<Vec<Value>>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct ListMetadata {
    resource_version: String,
    r#continue: String,
}

/// Follows the objects of a kind until the receiver is gone.
pub(crate) async fn follow(connection: Connection, kind: WatchedKind, updates: Sender<Update>) {
    let mut task = Task {
        connection,
        version: kind.versions[0],
        kind,
        updates,
        known: KnownObjects::default(),
        position: None,
        is_listed: false,
        is_in_trouble: false,
        list_has_failed: false,
    };
    let mut backoff = Backoff::new(RETRY.0, RETRY.1);
    let mut failures = 0;
    loop {
        let began = runtime::now();
        let result = match task.position.clone() {
            None => task.list().await,
            Some(position) => task.watch(&position).await,
        };
        // A watch that has worked for a while before it broke is no failure in a row.
        if !task.list_has_failed && runtime::now() - began > RETRY.1 {
            failures = 0;
            backoff.reset();
        }
        let wait = match result {
            Ok(()) => {
                (failures, backoff) = (0, Backoff::new(RETRY.0, RETRY.1));
                if task.trouble(None).await.is_err() {
                    return;
                }
                BREAK
            }
            Err(Failure::Stopped) => return,
            Err(Failure::Expired) => {
                task.position = None;
                backoff.next(rand::random())
            }
            Err(Failure::Absent) => match task.handle_absent().await {
                Ok(false) => BREAK,
                Ok(true) if task.known.is_empty() => {
                    failures = 0;
                    ABSENT
                }
                // There were objects, so this may be an API server that is only starting.
                Ok(true) => backoff.next(rand::random()),
                Err(_) => return,
            },
            Err(Failure::Other(why)) => {
                failures += 1;
                if failures >= FAILURES_BEFORE_ALARM && task.trouble(Some(why)).await.is_err() {
                    return;
                }
                backoff.next(rand::random())
            }
        };
        tokio::select! {
            () = runtime::sleep(wait) => {}
            () = task.connection.recovered.notified() => {}
        }
    }
}

struct Task {
    connection: Connection,
    kind: WatchedKind,
    /// The API version in use.
    version: &'static str,
    updates: Sender<Update>,
    known: KnownObjects,
    /// The revision up to which all changes are known; `None`: list first.
    position: Option<String>,
    is_listed: bool,
    is_in_trouble: bool,
    list_has_failed: bool,
}

// === impl Task ===

impl Task {
    async fn send(&self, update: Update) -> Result<(), Failure> {
        self.updates.send(update).await.map_err(|_| Failure::Stopped)
    }

    /// Reads all objects, page by page.
    async fn list(&mut self) -> Result<(), Failure> {
        let (mut names, mut token) = (BTreeSet::new(), String::new());
        let revision = loop {
            let mut params = ListParams::default().limit(PAGE);
            params.field_selector.clone_from(&self.kind.fields);
            params.label_selector.clone_from(&self.kind.labels);
            if !token.is_empty() {
                params = params.continue_token(&token);
            }
            let page = self.page(self.kind.path(self.version), &params).await?;
            for object in page.items.into_iter().flatten() {
                names.extend(self.changed(object).await?);
            }
            token = page.metadata.r#continue;
            if token.is_empty() {
                break page.metadata.resource_version;
            }
        };
        let gone = self.known.handle_list(number(&revision), names);
        self.give_up(gone).await?;
        self.position = Some(revision);
        if !std::mem::replace(&mut self.is_listed, true) {
            self.send(Update::Listed(self.kind.kind)).await?;
        }
        Ok(())
    }

    async fn page(&mut self, path: String, params: &ListParams) -> Result<List, Failure> {
        let request = Request::new(path).list(params).map_err(unsendable)?;
        let page = self.connection.request(request).await.map_err(failure);
        // All kinds resume together. Otherwise a new pod could run for a whole back-off before its policy is read.
        if std::mem::replace(&mut self.list_has_failed, page.is_err()) && page.is_ok() {
            self.connection.recovered.notify_waiters();
        }
        page
    }

    /// Follows the changes since a revision, until the API server ends the watch.
    async fn watch(&mut self, position: &str) -> Result<(), Failure> {
        self.check_revision(position).await?;
        let timeout = WATCH + rand::random_range(0..WATCH);
        let params = WatchParams {
            timeout: Some(timeout),
            field_selector: self.kind.fields.clone(),
            label_selector: self.kind.labels.clone(),
            bookmarks: true,
            ..WatchParams::default()
        };
        let request = Request::new(self.kind.path(self.version)).watch(&params, position).map_err(unsendable)?;
        let events = self.connection.with_server(|client| async move { client.request_events::<Value>(request).await });
        let events = events.await.map_err(failure)?;
        let mut events = std::pin::pin!(events);
        self.trouble(None).await?;
        while let Ok(event) = tokio::time::timeout(SILENCE, events.next()).await {
            let revision = match event {
                None => break,
                Some(Err(error)) => return Err(failure(error.into())),
                // 504: our revision is in its future, because its etcd was restored.
                Some(Ok(WatchEvent::Error(status))) if [410, 504].contains(&status.code) => {
                    return Err(Failure::Expired);
                }
                Some(Ok(WatchEvent::Error(status))) => return Err(Failure::Other(status.message)),
                Some(Ok(WatchEvent::Bookmark(bookmark))) => bookmark.metadata.resource_version,
                Some(Ok(WatchEvent::Added(object) | WatchEvent::Modified(object))) => {
                    let revision = text(&object, "resourceVersion").to_owned();
                    if let Some(name) = self.changed(object).await? {
                        self.known.handle_change(&name);
                    }
                    revision
                }
                Some(Ok(WatchEvent::Deleted(object))) => {
                    let name = full_name(&object);
                    self.known.handle_delete(&name);
                    self.send(Update::Deleted { kind: self.kind.kind, name }).await?;
                    text(&object, "resourceVersion").to_owned()
                }
            };
            let gone = self.known.handle_revision(number(&revision));
            self.give_up(gone).await?;
            self.position = Some(revision);
        }
        Ok(())
    }

    /// Fails if the API server is behind our revision, because its etcd was restored. It would accept the watch, and then
    /// leave out every change until it has caught up.
    async fn check_revision(&mut self, position: &str) -> Result<(), Failure> {
        // The API server reads a single key for a list by name.
        let params = ListParams::default().fields(self.kind.single_object()).limit(1);
        let list = self.page(self.kind.path_in_one_namespace(self.version), &params).await?;
        if number(&list.metadata.resource_version) < number(position) { Err(Failure::Expired) } else { Ok(()) }
    }

    /// Sends an object without the fields that nobody needs. Returns its name.
    async fn changed(&self, mut object: Value) -> Result<Option<Arc<str>>, Failure> {
        let Some(fields) = object.as_object_mut() else { return Ok(None) };
        // The items of a list lack them.
        fields.insert("apiVersion".to_owned(), self.version.into());
        fields.insert("kind".to_owned(), self.kind.kind.into());
        // These are half of a small object.
        fields.get_mut("metadata").and_then(Value::as_object_mut).map(|metadata| metadata.remove("managedFields"));
        let name = full_name(&object);
        self.send(Update::Changed { kind: self.kind.kind, name: Arc::clone(&name), object }).await?;
        Ok(Some(name))
    }

    async fn give_up(&mut self, names: Vec<Arc<str>>) -> Result<(), Failure> {
        for name in names {
            self.send(Update::Deleted { kind: self.kind.kind, name }).await?;
        }
        Ok(())
    }

    /// The API server does not have the kind: tries the next version. Without any there are no objects, and `true` is returned.
    async fn handle_absent(&mut self) -> Result<bool, Failure> {
        let at = self.kind.versions.iter().position(|version| *version == self.version).unwrap_or(0);
        self.version = self.kind.versions[(at + 1) % self.kind.versions.len()];
        self.position = None;
        let is_last = at + 1 == self.kind.versions.len();
        if self.kind.is_built_in {
            let message = format!("the API server has no {} in version {}", self.kind.kind, self.kind.versions[0]);
            self.trouble(Some(message)).await?;
            return Ok(true);
        }
        if is_last && !std::mem::replace(&mut self.is_listed, true) {
            self.send(Update::Listed(self.kind.kind)).await?;
        }
        // Whoever deletes a CustomResourceDefinition deletes its objects, and a watch shows that. Without a watch it may as
        // well be an API server that is only starting.
        if is_last {
            self.trouble((!self.known.is_empty()).then(|| "its CustomResourceDefinition is gone".to_owned())).await?;
        }
        Ok(is_last)
    }

    /// Reports a failure, or that there is none. Objects that a restored API server lacks are reported, too.
    async fn trouble(&mut self, why: Option<String>) -> Result<(), Failure> {
        let url = self.connection.url();
        let (kind, missing) = (self.kind.kind, self.known.missing());
        let message = match why {
            Some(why) => {
                Some(format!("cannot read {kind} objects from {url}: {why}; the last known ones stay in force"))
            }
            None if missing > 0 => Some(format!(
                "{url} was restored or replaced, and lacks {missing} {kind} objects: they stay in force until it has written \
                 as much as before, or the agent restarts"
            )),
            None => None,
        };
        if message.is_some() || self.is_in_trouble {
            self.is_in_trouble = message.is_some();
            self.send(Update::Trouble { kind, message }).await?;
        }
        Ok(())
    }
}

fn unsendable(error: kube::core::request::Error) -> Failure {
    Failure::Other(error.to_string())
}

fn failure(error: RequestError) -> Failure {
    match error {
        RequestError::NotFound(_) => Failure::Absent,
        RequestError::Expired(_) => Failure::Expired,
        error => Failure::Other(error.to_string()),
    }
}

fn text<'a>(object: &'a Value, field: &str) -> &'a str {
    object.pointer(&format!("/metadata/{field}")).and_then(Value::as_str).unwrap_or_default()
}

/// `NAMESPACE/NAME`, or the name of an object without a namespace.
fn full_name(object: &Value) -> Arc<str> {
    match (text(object, "namespace"), text(object, "name")) {
        ("", name) => name.into(),
        (namespace, name) => format!("{namespace}/{name}").into(),
    }
}

/// Revisions are numbers that only grow, as long as the API server's etcd is not replaced.
fn number(revision: &str) -> Revision {
    revision.parse().unwrap_or(0)
}
