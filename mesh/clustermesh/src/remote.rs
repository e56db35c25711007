//! The task of one remote cluster.

pub(crate) mod imports;
mod liveness_probe;
mod status;

use std::sync::Arc;
use std::time::{Instant, UNIX_EPOCH};

use kvstore::{Backend, Cause, Client, Event, Following, Range};
use model::ClusterName;
use reflector::StoreHealth;
use tables::{Alarm, RemoteCluster};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Duration;
use wire::cluster_config::{self, ClusterConfig};

use crate::mesh::MeshState;
use crate::quota::CONTROL;
use crate::task::{Task, pending};
use crate::{
    ConfigError, Connection, ConnectionError, Core, Effect, Gate, Phase, RemoteFile, RemoteSink, server_names,
};
use liveness_probe::LivenessProbe;

/// The status is updated at least this often.
const STATUS: Duration = Duration::from_secs(1);

/// What the mesh sends to the task of a remote cluster.
pub(crate) enum Command {
    /// Its file has changed.
    File(Box<RemoteFile>),
    /// Its file is gone: remove everything, answer, and end.
    Remove(oneshot::Sender<()>),
}

pub(crate) struct Remote<I> {
    name: ClusterName,
    file: RemoteFile,
    shared: Arc<MeshState>,
    health: Arc<StoreHealth>,
    control: Gate,
    connection: Option<Connection>,
    sink: I,
    request: Option<Task<Answer>>,
    /// Follows the cluster's configuration, once it was read.
    config: Option<Following>,
    canaries: Option<Following>,
    heartbeats: Following,
    /// The message of the alarm about the three, as it is shown.
    alarm: Option<String>,
    probe: LivenessProbe,
    /// How many requests of the connection had failed when our access was last checked.
    checked_failures: u64,
    /// Since when the cluster's store does not answer.
    lost: Option<Instant>,
    failures: u64,
    last_failure: Option<u64>,
}

enum Answer {
    Connected(Result<Connection, ConnectionError>),
    Config(Result<ClusterConfig, ConfigError>),
    /// Whether we may still read the store; the error says why not.
    Access(Result<(), kvstore::Error>),
}

// === impl Remote ===

impl<I: RemoteSink> Remote<I> {
    pub(crate) fn new(
        shared: Arc<MeshState>,
        name: ClusterName,
        file: RemoteFile,
        health: Arc<StoreHealth>,
        broken: watch::Sender<u64>,
        sink: I,
    ) -> Self {
        let control = Gate::new(broken);
        Self {
            probe: LivenessProbe::new(control.clone(), shared.mesh.noticed_within),
            heartbeats: Following::new(Arc::new(control.clone()), wire::heartbeat::KEY).within(CONTROL),
            alarm: None,
            control,
            health,
            connection: None,
            sink,
            request: None,
            config: None,
            canaries: None,
            checked_failures: 0,
            lost: None,
            failures: 0,
            last_failure: None,
            name,
            file,
            shared,
        }
    }

    /// Runs until it is told to remove the cluster.
    pub(crate) async fn run(mut self, mut commands: mpsc::Receiver<Command>, mut broken: watch::Receiver<u64>) {
        let mut core = Core::new(runtime::now(), self.name.clone(), self.shared.mesh.reads);
        loop {
            core.handle_timeout(runtime::now(), rand::random());
            while let Some(effect) = core.poll_effect() {
                self.apply(effect);
            }
            self.check_access(&core);
            self.publish(&core);
            let timeout = core.poll_timeout();
            tokio::select! {
                command = commands.recv() => match command {
                    Some(Command::File(file)) => {
                        self.sink.pin(&file.cidrs);
                        if std::mem::replace(&mut self.file, *file).config != self.file.config {
                            tracing::info!(cluster = %self.name, "the client file has changed: reconnecting");
                            core.handle_file_changed(runtime::now());
                        }
                    }
                    Some(Command::Remove(done)) => {
                        self.remove();
                        // Nobody waits when the process is stopping.
                        done.send(()).ok();
                        return;
                    }
                    None => return,
                },
                answer = pending(&mut self.request) => {
                    self.request = None;
                    self.handle_answer(&mut core, answer);
                }
                events = self.heartbeats.next() => {
                    let seen = |event: &Event| matches!(event, Event::Created(_) | Event::Modified(_));
                    if events.iter().any(seen) {
                        core.handle_heartbeat(runtime::now());
                        self.health.handle_heartbeat(runtime::now());
                    }
                }
                events = next_events(&mut self.config) => self.handle_config_events(&mut core, &events),
                events = next_events(&mut self.canaries) => {
                    self.handle_canaries(&mut core, &events);
                    if core.is_all_open() {
                        // One that goes later has no effect on what runs.
                        self.canaries = None;
                    }
                }
                _ = broken.changed() => {
                    core.handle_broken(runtime::now(), ConnectionError::StoreChanged, rand::random());
                }
                () = self.sink.run() => {}
                () = self.probe.run() => {}
                () = runtime::sleep_until(timeout) => {}
                () = tokio::time::sleep(STATUS) => {}
            }
        }
    }

    fn handle_answer(&mut self, core: &mut Core, answer: Answer) {
        match answer {
            Answer::Connected(Ok(connection)) => {
                let (name, own) = (self.name.clone(), self.shared.mesh.own.name.clone());
                let level = self.shared.mesh.guards.certificates;
                connection.check_names(move |names| server_names::refusal(names, &name, &own, level));
                self.control.open(connection.client.clone());
                self.checked_failures = 0;
                self.connection = Some(connection);
                core.handle_connected(runtime::now(), Ok(()), rand::random());
            }
            Answer::Connected(Err(error)) => core.handle_connected(runtime::now(), Err(error), rand::random()),
            Answer::Config(answer) => {
                let mut ids = self.shared.ids.lock();
                core.handle_config(runtime::now(), answer, &mut ids, rand::random());
            }
            Answer::Access(Ok(())) => {}
            Answer::Access(Err(error)) => {
                core.handle_broken(runtime::now(), ConnectionError::AccessRevoked(error), rand::random());
            }
        }
    }

    /// Checks after failed requests whether we may still read the store. When our access was revoked, watches fail while the
    /// connection works. One prefix may be refused for another reason, so the check reads the cluster's configuration, which
    /// could be read before.
    fn check_access(&mut self, core: &Core) {
        let Some(client) = self.client().filter(|_| self.request.is_none() && *core.phase() == Phase::Running) else {
            return;
        };
        let status = client.connection_status();
        if status.connected && status.consecutive_failures > 0 && status.failures > self.checked_failures {
            let (client, key) = (Arc::clone(client), cluster_config::key(&self.name));
            self.checked_failures = status.failures;
            self.request = Some(Box::pin(async move { Answer::Access(check_access(client, key).await) }));
        }
    }

    fn handle_config_events(&self, core: &mut Core, events: &[Event]) {
        for event in events {
            match event {
                Event::Created(kv) | Event::Modified(kv) => {
                    let said = cluster_config::decode(&cluster_config::key(&self.name), &kv.value).ok();
                    core.handle_config_put(runtime::now(), said.as_ref(), rand::random());
                }
                Event::Deleted { .. } => core.handle_config_deleted(runtime::now()),
                _ => {}
            }
        }
    }

    fn handle_canaries(&self, core: &mut Core, events: &[Event]) {
        let prefix = wire::synced::prefix(&self.name);
        let cached = core.config().is_some_and(|config| config.cached);
        let source = if cached { wire::Source::Cache(&self.name) } else { wire::Source::State };
        for event in events {
            let (Event::Created(kv) | Event::Modified(kv)) = event else { continue };
            let name = wire::key::name_after(&prefix, &kv.key);
            if let Some(resource) = name.and_then(|name| wire::synced::parse(source, name)) {
                core.handle_canary(resource);
            }
        }
    }

    fn apply(&mut self, effect: Effect) {
        match effect {
            Effect::Connect => {
                let connect = (self.shared.mesh.connect)(self.file.config.clone());
                self.request = Some(Box::pin(async move { Answer::Connected(connect.await) }));
            }
            Effect::ReadConfig => {
                let Some(client) = self.client().cloned() else { return };
                let key = cluster_config::key(&self.name);
                self.request = Some(Box::pin(async move { Answer::Config(read_config(client, key).await) }));
            }
            Effect::Read(config) => self.sink.read(&config),
            Effect::Drain => {
                tracing::warn!(
                    cluster = %self.name,
                    "the cluster's id or kind of store has changed: removing its old data"
                );
                self.sink.drain();
            }
            Effect::WatchConfig => {
                let key = cluster_config::key(&self.name);
                self.config = Some(Following::key(Arc::new(self.control.clone()), key).within(CONTROL));
            }
            Effect::WatchCanaries => {
                let prefix = wire::synced::prefix(&self.name);
                self.canaries = Some(Following::new(Arc::new(self.control.clone()), prefix).within(CONTROL));
            }
            Effect::Open(resource) => {
                if let Some(client) = self.client().cloned() {
                    self.sink.open(resource, client);
                }
            }
            Effect::Close => {
                self.control.close();
                self.sink.close();
                (self.connection, self.request, self.config, self.canaries) = (None, None, None, None);
            }
            Effect::Failed(error) => {
                let why = error.to_string();
                tracing::warn!(
                    cluster = %self.name, why,
                    "no connection to the remote cluster; its last known data stays in use"
                );
                self.connection.iter().for_each(Connection::give_up);
                self.failures += 1;
                self.last_failure = runtime::wall().duration_since(UNIX_EPOCH).ok().map(|since| since.as_secs());
            }
        }
    }

    fn client(&self) -> Option<&Arc<Client>> {
        self.connection.as_ref().map(|connection| &connection.client)
    }

    fn alarm_name(&self) -> Arc<str> {
        format!("clustermesh/{}/control", self.name).into()
    }

    /// Keeps an alarm while the keys by which the cluster is found misbehave.
    fn show_control(&mut self, core: &Core) {
        let followed = [
            ("heartbeat", Some(&self.heartbeats)),
            ("configuration", self.config.as_ref()),
            ("list of canaries", self.canaries.as_ref()),
        ];
        let name = &self.name;
        let violated = followed.into_iter().find_map(|(what, following)| Some((what, following?.violation()?)));
        let message = match violated {
            Some((what, violation)) => Some(format!("the {what} of cluster {name} is not followed: {violation}")),
            None => core.is_unsteady(runtime::now()).then(|| {
                format!(
                    "the configuration of cluster {name} is changed or deleted again and again: it is read less and less \
                     often. Look for two writers with different options in that cluster"
                )
            }),
        };
        if message == self.alarm {
            return;
        }
        match &message {
            Some(message) => {
                tracing::warn!(message, "alarm");
                self.shared.mesh.alarms.upsert(Alarm::notice(self.alarm_name(), message.as_str()));
            }
            None => drop(self.shared.mesh.alarms.delete(&self.alarm_name())),
        }
        self.alarm = message;
    }

    fn remove(self) {
        self.shared.mesh.alarms.delete(&self.alarm_name());
        tracing::info!(cluster = %self.name, "the client file was removed: removing all data of the remote cluster");
        self.sink.remove();
        self.shared.mesh.remote_clusters.delete(&self.name);
        self.shared.ids.lock().release(&self.name);
        self.shared.mesh.freshness.remove(&self.name);
    }

    fn publish(&mut self, core: &Core) {
        self.show_control(core);
        let silent = self.probe.lost();
        let mut connection = self.client().map(|client| client.connection_status());
        if let Some(status) = connection.as_mut().filter(|status| status.connected && silent.is_some()) {
            (status.connected, status.last_error) = (false, Some("its store does not answer".to_owned()));
        }
        let answers = connection.as_ref().is_some_and(|status| status.connected);
        self.lost = if answers { None } else { silent.or(self.lost).or_else(|| Some(runtime::now())) };
        self.sink.unreachable(self.lost);
        let row = status::row(&self.name, core, self.sink.synced(), connection, self.file.config.is_tls());
        let (failures, last_failure) = (self.failures, self.last_failure);
        // Errors quote the other cluster's store.
        let status = runtime::printable(&row.status).into();
        self.shared.mesh.remote_clusters.upsert(RemoteCluster { failures, last_failure, status, ..row });
    }
}

async fn read_config(client: Arc<Client>, key: String) -> Result<ClusterConfig, ConfigError> {
    let answer = client.range(Range::key(key.clone())).await.map_err(ConfigError::Unreadable)?;
    let kv = answer.kvs.first().ok_or(ConfigError::NotFound)?;
    cluster_config::decode(&key, &kv.value).map_err(ConfigError::Malformed)
}

/// Fails only when we lack the permission to read the key.
async fn check_access(client: Arc<Client>, key: String) -> Result<(), kvstore::Error> {
    match client.range(Range::key(key)).await {
        Err(error) if matches!(error.cause, Cause::PermissionDenied(_)) => Err(error),
        _ => Ok(()),
    }
}

async fn next_events(following: &mut Option<Following>) -> Vec<Event> {
    match following {
        Some(following) => following.next().await,
        None => std::future::pending().await,
    }
}
