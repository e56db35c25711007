//! The task of one session: its sockets, its clock, and its rows.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use statedb::{Change, Changes, Reader, Writer};
use tables::DeviceAddress;
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;

use super::core::{Action, Session, Side, State, Stop};
use super::socket::{self, Stream};
use crate::bfd;
use crate::peer::{Afi, Peer};
use crate::rows::{AdvertisedRoute, Established, PeerRow, ReceivedRoute};

/// How long routes that an earlier session has brought stay in the kernel, if this one does not complete.
const SETTLE: Duration = Duration::from_secs(120);

/// What all sessions use.
#[derive(Clone)]
pub(crate) struct Shared {
    pub(crate) advertised: Reader<AdvertisedRoute>,
    pub(crate) received: Writer<ReceivedRoute>,
    pub(crate) peers: Writer<PeerRow>,
    pub(crate) addresses: Reader<DeviceAddress>,
    pub(crate) node_ips: Vec<IpAddr>,
    pub(crate) bfd: watch::Receiver<bfd::Statuses>,
}

struct Driver {
    peer: Arc<Peer>,
    shared: Shared,
    session: Session,
    streams: [Option<Stream>; 2],
    connecting: JoinSet<Result<TcpStream, String>>,
    changes: Changes<AdvertisedRoute>,
    due_tables: BTreeSet<Afi>,
    bfd: Option<bfd::Status>,
    /// Until then, the peer may still have routes that we have not got yet.
    unsettled_until: Option<Instant>,
    established: Option<(Instant, SystemTime)>,
}

/// Runs until `stop` says why it should not. `accepted` has the connections that the peer opens.
pub(crate) async fn run(
    peer: Arc<Peer>,
    shared: Shared,
    mut accepted: mpsc::Receiver<TcpStream>,
    mut stop: oneshot::Receiver<Stop>,
) {
    let now = runtime::now();
    let mut driver = Driver {
        session: Session::new(now, Arc::clone(&peer), rand::random()),
        streams: [None, None],
        connecting: JoinSet::new(),
        changes: shared.advertised.changes(),
        due_tables: BTreeSet::new(),
        bfd: None,
        unsettled_until: Some(now + SETTLE),
        established: None,
        peer,
        shared,
    };
    let (mut ours_input, mut theirs_input) = (vec![0; 1 << 14], vec![0; 1 << 14]);
    loop {
        driver.step();
        let (is_drained, timeout) = (driver.is_drained(), driver.session.poll_timeout());
        let [ours, theirs] = &mut driver.streams;
        tokio::select! {
            // After a stall, what has arrived must count before the hold timer does.
            biased;
            why = &mut stop => {
                driver.session.stop(why.unwrap_or(Stop::Shutdown));
                return driver.act();
            }
            Some(tcp) = accepted.recv() => driver.adopt(Side::Theirs, tcp),
            Some(Ok(result)) = driver.connecting.join_next() => match result {
                Ok(tcp) => driver.adopt(Side::Ours, tcp),
                Err(why) => driver.session.handle_connect_failure(runtime::now(), why),
            },
            read = exchange(ours, &mut ours_input) => driver.handle_read(Side::Ours, read, &ours_input),
            read = exchange(theirs, &mut theirs_input) => driver.handle_read(Side::Theirs, read, &theirs_input),
            Ok(()) = driver.shared.bfd.changed() => {}
            () = driver.changes.wait(), if is_drained => {}
            () = runtime::sleep_until(timeout.into_iter().chain(driver.unsettled_until).min()) => {}
        }
        // A peer that floods must not keep the thread.
        tokio::task::yield_now().await;
    }
}

async fn exchange(stream: &mut Option<Stream>, input: &mut [u8]) -> io::Result<usize> {
    match stream {
        Some(stream) => stream.exchange(input).await,
        None => std::future::pending().await,
    }
}

impl Driver {
    fn step(&mut self) {
        let now = runtime::now();
        self.follow_bfd(now);
        self.session.handle_timeout(now);
        self.act();
        // A slow peer gets the newest state when it has read the last, so nothing piles up for it.
        if self.is_drained() {
            let (changes, all) = self.changes.drain_with_snapshot();
            let ours = changes.iter().filter(|change| change.row().group == self.peer.group);
            self.session.send_routes(ours.map(|change| match change {
                Change::Upsert(row) => (row.prefix, Some(&*row.attributes)),
                Change::Delete(row) => (row.prefix, None),
            }));
            for afi in std::mem::take(&mut self.due_tables) {
                self.session.send_table(
                    afi,
                    AdvertisedRoute::of(&all, &self.peer.group, afi).map(|row| (row.prefix, &*row.attributes)),
                );
            }
            self.act();
        }
        self.publish(now);
    }

    fn is_drained(&self) -> bool {
        self.streams.iter().flatten().all(Stream::is_drained)
    }

    fn follow_bfd(&mut self, now: Instant) {
        let status = self.shared.bfd.borrow_and_update().get(&bfd::Key::of(&self.peer)).copied();
        if let (Some(before), Some(status)) = (std::mem::replace(&mut self.bfd, status), status) {
            if status.failures > before.failures {
                self.session.handle_bfd_down(now);
            }
            if status.state == bfd::State::Up && status != before {
                self.session.handle_bfd_up(now);
            }
        }
    }

    fn adopt(&mut self, side: Side, tcp: TcpStream) {
        let (now, is_wanted) = (runtime::now(), self.session.accepts(side));
        let addresses = socket::local_addresses(&tcp, &self.shared.addresses.snapshot(), &self.shared.node_ips);
        match addresses.and_then(|addresses| Ok((addresses, Stream::new(tcp, &self.peer)?))) {
            Ok((addresses, stream)) => {
                if is_wanted {
                    self.streams[side as usize] = Some(stream);
                } else if let Some(known) =
                    &mut self.streams[side as usize].as_mut().filter(|_| self.session.established().is_some())
                {
                    // If the peer has restarted, it answers this with a reset, and its next connection finds room.
                    known.send(&crate::message::keepalive());
                }
                self.session.handle_connected(now, side, addresses);
            }
            Err(error) if side == Side::Ours => self.session.handle_connect_failure(now, error.to_string()),
            Err(_) => {}
        }
    }

    fn handle_read(&mut self, side: Side, read: io::Result<usize>, input: &[u8]) {
        let why = match read {
            Ok(length) => return self.session.handle_bytes(runtime::now(), side, &input[..length]),
            Err(error) if !matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) => {
                format!("the connection has failed: {error}")
            }
            Err(_) if self.session.state() == State::Established => "the peer has closed the connection".to_owned(),
            Err(_) => {
                "the peer closes the connection at once: check that it has this node's address as a neighbor".to_owned()
            }
        };
        self.session.handle_closed(runtime::now(), side, why);
    }

    fn act(&mut self) {
        let mut learned = Vec::new();
        while let Some(action) = self.session.poll_action() {
            match action {
                Action::Connect => {
                    let peer = Arc::clone(&self.peer);
                    self.connecting.spawn(async move { socket::connect(&peer).await });
                }
                Action::Send(side, bytes) => {
                    self.streams[side as usize].iter_mut().for_each(|stream| stream.send(&bytes))
                }
                Action::Close(side) => self.streams[side as usize].take().into_iter().for_each(Stream::close),
                Action::SendTable(afi) => drop(self.due_tables.insert(afi)),
                Action::Learn(prefix, path) => learned.push((prefix, path)),
            }
        }
        if learned.is_empty() {
            return;
        }
        self.shared.received.write(|txn| {
            for (prefix, path) in learned {
                let peer = self.peer.id.clone();
                match path {
                    Some(path) => drop(txn.upsert(ReceivedRoute { peer, prefix, path })),
                    None => drop(txn.delete(&(peer, prefix))),
                }
            }
        });
    }

    fn publish(&mut self, now: Instant) {
        let (id, current) = (&self.peer.id, self.session.established());
        if current.map(|(_, since, _)| since) != self.established.map(|(since, _)| since) {
            match current {
                Some(_) => tracing::info!(peer = %id, address = %self.peer.address.ip, "BGP session established"),
                None => tracing::warn!(peer = %id, why = self.session.error(), "BGP session ended"),
            }
            self.established = current.map(|(_, since, _)| (since, runtime::wall()));
        }
        self.unsettled_until.take_if(|until| *until <= now || current.is_some_and(|(.., it)| it.awaited.is_empty()));
        let established = current.zip(self.established).map(|((.., agreement), (since, at))| Established {
            since,
            at,
            peer_asn: agreement.peer_asn,
            hold_secs: agreement.hold_secs,
            keepalive_secs: agreement.keepalive_secs,
            families: agreement.families.clone(),
            is_graceful: agreement.restart.is_some(),
            has_overflowed: agreement.has_overflowed,
        });
        let state = match self.session.state() {
            State::Idle => "idle",
            State::Active => "active",
            State::Connect => "connect",
            State::OpenSent => "open_sent",
            State::OpenConfirm => "open_confirm",
            State::Established => "established",
        };
        self.shared.peers.upsert(PeerRow {
            id: id.clone(),
            local_asn: self.peer.local_asn,
            asn: self.peer.asn,
            peer: Some(Arc::clone(&self.peer)),
            state,
            error: self.session.error().to_owned(),
            established,
            bfd: self.bfd.map(|status| status.state),
            is_settled: self.unsettled_until.is_none(),
        });
    }
}
