//! Follows the directory of client files, and keeps one task per remote cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

use model::{ClusterId, ClusterName};
use parking_lot::Mutex;
use reflector::StoreHealth;
use runtime::{DirectoryWatch, Tasks};
use statedb::Writer;
use tables::Alarm;
use tokio::sync::{mpsc, oneshot, watch};

use super::{Mesh, MeshState};
use crate::directory::removal_detector::RemovalDetector;
use crate::remote::{Command, Remote};
use crate::{ClusterIds, Directory, RemoteFile, RemoteSink, file_rules};

struct Running {
    file: RemoteFile,
    commands: mpsc::Sender<Command>,
}

// === impl Mesh ===

impl Mesh {
    /// Follows the clusters of a directory until the future is dropped; `None`: there are none. `listed` is called once,
    /// when there is a task for each cluster that was found first; with their names, if the directory could be read.
    pub async fn follow<I: RemoteSink>(
        self,
        tasks: Tasks,
        directory: Option<PathBuf>,
        listed: impl FnOnce(Option<&BTreeSet<ClusterName>>) + Send,
        sink: impl Fn(&ClusterName, Arc<StoreHealth>, &watch::Sender<u64>) -> I + Send + Sync,
    ) {
        let ids = Mutex::new(ClusterIds::new(self.own.clone()));
        let shared = Arc::new(MeshState { mesh: self, ids });
        let own = &shared.mesh.own;
        let mut directory = directory;
        if let Some(path) = directory.take_if(|_| own.id == ClusterId::NONE) {
            tracing::warn!(
                path = %path.display(),
                "remote clusters are not connected: this needs a --cluster-id other than 0"
            );
        }
        let Some(path) = directory else {
            listed(None);
            return std::future::pending().await;
        };
        let mut listed = Some(listed);
        let mut watch = DirectoryWatch::new(&path);
        let mut running: BTreeMap<ClusterName, Running> = BTreeMap::new();
        let (mut reported, mut removals, mut place) = (BTreeSet::new(), RemovalDetector::default(), None);
        loop {
            watch.begin();
            let mut known = None;
            match file_rules::read(&path, &own.name, shared.mesh.guards.files) {
                Ok(mut found) => {
                    keep_what_works(&running, &mut found);
                    let gone = removals.removed(runtime::now(), &found, running.keys());
                    if place.replace(found.place) != Some(found.place) {
                        // Events would be those of the directory before.
                        watch.is_gone();
                        watch.begin();
                    }
                    if let Some(problem) = removals.problem() {
                        found.problems.insert(String::new(), format!("{}: {problem}", path.display()));
                    }
                    report(&shared.mesh.alarms, &mut reported, &found.problems);
                    known = Some(found.remotes.keys().chain(&found.keep).cloned().collect());
                    remove(&mut running, gone).await;
                    apply(&tasks, &shared, &mut running, found, &sink).await;
                }
                Err(error) => {
                    watch.is_gone();
                    let message = format!("cannot read {}: {error}; no cluster is added or removed", path.display());
                    report(&shared.mesh.alarms, &mut reported, &BTreeMap::from([(String::new(), message)]));
                }
            }
            if let Some(listed) = listed.take() {
                listed(known.as_ref());
            }
            tokio::select! {
                _ = watch.changed() => {}
                () = runtime::sleep_until(removals.poll_timeout()) => {}
            }
        }
    }
}

/// Ignores changed files whose certificates cannot be used: they would end a connection that works, and no new one could be made.
fn keep_what_works(running: &BTreeMap<ClusterName, Running>, found: &mut Directory) {
    let unusable = found.remotes.extract_if(.., |name, file| {
        let is_new = running.get(name).is_some_and(|remote| remote.file.config != file.config);
        let fault = is_new.then(|| file.config.check_certificates(runtime::wall()).err()).flatten();
        fault.is_some_and(|error| {
            let what = format!("{name}: {}; the previous version of the file stays in force", runtime::chain(&error));
            found.problems.insert(name.to_string(), what);
            true
        })
    });
    found.keep.extend(unusable.map(|(name, _)| name));
}

async fn remove(running: &mut BTreeMap<ClusterName, Running>, gone: Vec<ClusterName>) {
    for name in gone {
        let Some(remote) = running.remove(&name) else { continue };
        let (done, wait) = oneshot::channel();
        if remote.commands.send(Command::Remove(done)).await.is_ok() {
            // Waited for, so that a cluster that comes back at once does not lose its new rows.
            wait.await.ok();
        }
    }
}

async fn apply<I: RemoteSink>(
    tasks: &Tasks,
    shared: &Arc<MeshState>,
    running: &mut BTreeMap<ClusterName, Running>,
    found: Directory,
    sink: &(impl Fn(&ClusterName, Arc<StoreHealth>, &watch::Sender<u64>) -> I + Sync),
) {
    for (name, file) in found.remotes {
        match running.get_mut(&name) {
            Some(remote) if remote.file == file => {}
            Some(remote) => {
                remote.file = file.clone();
                // Its task ends with the process only.
                remote.commands.send(Command::File(Box::new(file))).await.ok();
            }
            None => {
                let (commands, receiver) = mpsc::channel(1);
                let (broken, broken_receiver) = watch::channel(0);
                let health = shared.mesh.freshness.store(&name, shared.mesh.lease_ttl);
                let mut taken = sink(&name, Arc::clone(&health), &broken);
                taken.pin(&file.cidrs);
                let remote = Remote::new(Arc::clone(shared), name.clone(), file.clone(), health, broken, taken);
                tasks.spawn_finite("clustermesh-remote", remote.run(receiver, broken_receiver));
                running.insert(name, Running { file, commands });
            }
        }
    }
}

fn report(alarms: &Writer<Alarm>, reported: &mut BTreeSet<String>, problems: &BTreeMap<String, String>) {
    let name = |file: &str| format!("clustermesh/config/{}", runtime::printable(file));
    for file in reported.iter().filter(|file| !problems.contains_key(*file)) {
        alarms.delete(&name(file).into());
    }
    for (file, message) in problems {
        if !reported.contains(file) {
            tracing::warn!(message, "clustermesh configuration");
        }
        alarms.upsert(Alarm::new(name(file), runtime::printable(message)));
    }
    *reported = problems.keys().cloned().collect();
}
