//! Connections between members.
//!
//! ```text
//!  core ──ToPeers──> router ──> one link for each member ──TCP, mutual TLS──> listener of that member ──> its core
//!                       └─────> one connection for each snapshot ───────────────┘
//! ```
//! A connection carries messages in one direction. Nothing is sent twice: when a member cannot be reached, its messages are
//! dropped, and the core repeats what matters. All of it runs on one thread.

mod dial;
mod former;
mod frames;
mod incoming;
mod link;
mod senders;
mod snapshots;
mod views;

use std::{
    collections::HashMap,
    io,
    path::PathBuf,
    sync::Arc,
    thread::JoinHandle,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use runtime::Tasks;
use tokio::sync::{SetOnce, mpsc};

use crate::{
    core::{SecondStore, Transfer, members::Member, message::Envelope},
    disk::Identity,
    driver::{Handle, SnapshotInbox},
    edge::Listener,
};
use frames::{Hello, Purpose, Refusal, Welcome};
use link::Link;

pub(crate) use dial::Dialer;
pub use former::FormerMembers;
pub use views::{View, ask_at_peer_ports};
pub(crate) use views::{ask_for_members, ask_for_views};

/// A connection, or a write on one, that takes longer has failed.
const PATIENCE: Duration = Duration::from_secs(5);
/// Time between two equal warnings about connections.
const WARN_EVERY: Duration = Duration::from_secs(30);

/// What the core has for other members.
pub(crate) enum ToPeers {
    Messages(Vec<Envelope>),
    Snapshot(Box<Transfer>),
    Members(Vec<Member>),
}

pub(crate) struct Options {
    pub(crate) identity: Identity,
    pub(crate) peer_urls: Vec<String>,
    pub(crate) dialer: Dialer,
    /// Common names of which a member's certificate must have one. Empty: any.
    pub(crate) allowed_names: Vec<String>,
    /// Whether the common name of a certificate must be the name of the member that it speaks for.
    pub(crate) names_members: bool,
    pub(crate) election: Duration,
    pub(crate) data_dir: PathBuf,
}

/// The thread of the connections. Dropping it closes them.
pub(crate) struct Transport {
    tasks: Tasks,
    thread: Option<JoinHandle<()>>,
}

/// What all connections share.
struct Network {
    options: Options,
    handle: Handle,
    inbox: SnapshotInbox,
    /// Empty without a recovery.
    former: SetOnce<FormerMembers>,
    tasks: Tasks,
    /// Peer URLs by member. Those of removed members stay, so that these can be told.
    addresses: Mutex<HashMap<u64, Vec<String>>>,
    /// The latest list.
    members: Mutex<Vec<Member>>,
    /// Taken while a snapshot is received.
    receiving: tokio::sync::Mutex<()>,
    warned_at: Mutex<Option<Instant>>,
}

// === impl Transport ===

impl Transport {
    /// # Errors
    /// When no thread can be started.
    pub(crate) fn start(
        options: Options,
        listeners: Vec<Listener>,
        handle: Handle,
        inbox: SnapshotInbox,
    ) -> io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (tasks, outgoing) = (Tasks::default(), handle.connect_peers());
        let (addresses, members, receiving, warned_at) = Default::default();
        let network = Arc::new(Network {
            former: SetOnce::new_with(Some(FormerMembers::read(&options.data_dir)).filter(|it| !it.urls.is_empty())),
            options,
            handle,
            inbox,
            tasks: tasks.clone(),
            addresses,
            members,
            receiving,
            warned_at,
        });
        let thread = std::thread::Builder::new().name("store-peers".to_owned()).spawn(move || {
            runtime.block_on(async move {
                for listener in listeners {
                    network.tasks.spawn_finite("peer listener", incoming::accept(network.clone(), listener));
                }
                network.tasks.spawn_finite("former members", former::call_all(network.clone()));
                let stopping = network.tasks.stopping();
                tokio::select! {
                    () = stopping.cancelled() => {}
                    () = route(&network, outgoing) => {}
                }
            });
        })?;
        Ok(Self { tasks, thread: Some(thread) })
    }
}

impl Drop for Transport {
    fn drop(&mut self) {
        self.tasks.stopping().cancel();
        // A thread that panicked has ended as well.
        drop(self.thread.take().map(JoinHandle::join));
    }
}

// === impl Network ===

impl Network {
    /// Connects to a member at the first of its URLs that works.
    async fn connect(&self, to: u64, purpose: Purpose) -> io::Result<frames::Connection> {
        let Identity { cluster_id: cluster, member_id: from } = self.options.identity;
        let (peer_urls, has_leader) = (self.options.peer_urls.clone(), self.handle.leader() != 0);
        let hello = Hello { cluster, from, to, peer_urls, has_leader, ..Hello::new(purpose) };
        let urls = self.addresses.lock().get(&to).cloned().unwrap_or_default();
        let mut failed = io::Error::other("its peer URLs are not known");
        for url in urls {
            match self.options.dialer.connect(&url, &hello).await {
                Ok((connection, Welcome { recovered_at, former_urls, .. })) => {
                    if !former_urls.is_empty() {
                        // The first list stays.
                        drop(self.former.set(FormerMembers { recovered_at, urls: former_urls.into_iter().collect() }));
                    }
                    return Ok(connection);
                }
                Err(error) => {
                    if let Some(refusal) = error.get_ref().and_then(|cause| cause.downcast_ref()) {
                        self.heed(to, &url, refusal);
                    }
                    failed = io::Error::new(error.kind(), format!("{url}: {error}"));
                }
            }
        }
        Err(failed)
    }

    /// Takes the refusal of whatever answers at a member's URL.
    fn heed(&self, member: u64, url: &str, refusal: &Refusal) {
        let cluster = refusal.cluster;
        if refusal.replaces {
            self.handle.replaced(member, cluster);
        } else if refusal.has_leader && cluster != self.options.identity.cluster_id {
            self.handle.found_at(url, Some(SecondStore { cluster, is_later: false }));
        }
    }

    fn may_warn(&self) -> bool {
        let mut warned_at = self.warned_at.lock();
        let is_due = warned_at.is_none_or(|at| at.elapsed() > WARN_EVERY);
        *warned_at = if is_due { Some(Instant::now()) } else { *warned_at };
        is_due
    }
}

async fn route(network: &Arc<Network>, mut outgoing: mpsc::UnboundedReceiver<ToPeers>) {
    let mut links: HashMap<u64, Link> = HashMap::new();
    while let Some(next) = outgoing.recv().await {
        match next {
            ToPeers::Messages(messages) => {
                links.retain(|_, link| link.is_running());
                for message in messages {
                    links.entry(message.to).or_insert_with(|| Link::start(network, message.to)).send(message);
                }
            }
            ToPeers::Snapshot(transfer) => {
                network.tasks.spawn_finite("snapshot to a member", snapshots::send(network.clone(), *transfer));
            }
            ToPeers::Members(members) => {
                network.members.lock().clone_from(&members);
                network.addresses.lock().extend(members.into_iter().map(|member| (member.id, member.peer_urls)));
            }
        }
    }
}
