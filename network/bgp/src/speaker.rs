//! Starts and stops the tasks of sessions, so that they are those of the plan.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;

use crate::bfd;
use crate::listeners::{Listeners, Passive};
use crate::peer::PeerId;
use crate::plan::{Unusable, Wanted};
use crate::rows::PeerRow;
use crate::session::{self, Shared, Stop};

pub(crate) struct Speaker {
    shared: Shared,
    running: BTreeMap<PeerId, Running>,
    listeners: Listeners,
    bfd: watch::Sender<BTreeMap<bfd::Key, bfd::Settings>>,
}

struct Running {
    wanted: Wanted,
    accepted: mpsc::Sender<TcpStream>,
    stop: oneshot::Sender<Stop>,
    /// One task, which ends with this.
    task: JoinSet<()>,
}

impl Speaker {
    pub(crate) fn new(shared: Shared, bfd: watch::Sender<BTreeMap<bfd::Key, bfd::Settings>>) -> Self {
        Self { shared, running: BTreeMap::new(), listeners: Listeners::default(), bfd }
    }

    pub(crate) fn wanted(&self) -> impl Iterator<Item = &Wanted> {
        self.running.values().map(|running| &running.wanted)
    }

    /// An error says at which port no connections are accepted.
    pub(crate) async fn apply(&mut self, peers: &BTreeMap<PeerId, Result<Wanted, Unusable>>) -> Result<(), String> {
        for id in self.running.keys().cloned().collect::<Vec<_>>() {
            let (Some(running), new) = (self.running.get_mut(&id), peers.get(&id)) else { continue };
            let old = &running.wanted.peer;
            let why = match new {
                // It has panicked, which must cost no more than its session.
                _ if running.stop.is_closed() => Stop::Shutdown,
                Some(Err(_)) => continue,
                Some(Ok(new)) if new.peer == *old => {
                    running.wanted.bfd = new.bfd;
                    continue;
                }
                Some(Ok(Wanted { peer: new, .. }))
                    if (new.address, new.local_address, new.local_asn)
                        == (old.address, old.local_address, old.local_asn) =>
                {
                    Stop::Reconfigured
                }
                _ => Stop::Deconfigured,
            };
            self.stop(&id, why).await;
            self.shared.peers.write(|txn| {
                txn.get(&id).map(|row| PeerRow { is_settled: false, ..PeerRow::clone(row) }).map(|row| txn.upsert(row))
            });
            self.shared.received.write(|txn| txn.retain(|row| row.peer != id));
        }
        self.shared.peers.write(|txn| txn.retain(|row| peers.contains_key(&row.id)));
        for (id, wanted) in peers {
            match wanted {
                _ if self.running.contains_key(id) => {}
                Ok(wanted) => self.start(wanted.clone()),
                Err(Unusable { local_asn, asn, why }) => {
                    let (id, local_asn, asn, error) = (id.clone(), *local_asn, *asn, why.clone());
                    let row = PeerRow {
                        id,
                        local_asn,
                        asn,
                        peer: None,
                        state: "idle",
                        error,
                        established: None,
                        bfd: None,
                        is_settled: false,
                    };
                    self.shared.peers.upsert(row);
                }
            }
        }
        let bfd = self.wanted().filter_map(|it| Some((bfd::Key::of(&it.peer), it.bfd?))).collect();
        self.bfd.send_if_modified(|known| std::mem::replace(known, bfd) != *known);
        let passive = self.running.values().filter(|it| it.wanted.peer.listen_port.is_some());
        let passive = passive.map(|it| Passive { peer: Arc::clone(&it.wanted.peer), session: it.accepted.clone() });
        self.listeners.update(passive.collect()).await
    }

    pub(crate) async fn shut_down(mut self) {
        for id in self.running.keys().cloned().collect::<Vec<_>>() {
            self.stop(&id, Stop::Shutdown).await;
        }
    }

    fn start(&mut self, wanted: Wanted) {
        let ((accepted, connections), (stop, stopped), mut task) =
            (mpsc::channel(1), oneshot::channel(), JoinSet::new());
        task.spawn(session::run(Arc::clone(&wanted.peer), self.shared.clone(), connections, stopped));
        self.running.insert(wanted.peer.id.clone(), Running { wanted, accepted, stop, task });
    }

    async fn stop(&mut self, id: &PeerId, why: Stop) {
        let Some(Running { stop, mut task, .. }) = self.running.remove(id) else { return };
        let _ = stop.send(why);
        if let Some(Err(error)) = task.join_next().await {
            tracing::error!(peer = %id, %error, "the task of a BGP session has failed");
        }
    }
}
