//! The state machine of RFC 4271 for one peer, which may have a connection in each direction until they collide.
//!
//! It starts by itself after every error (the RFC's automatic start with damping): first after a second, at the latest after
//! the connect retry time.

mod agreement;
mod routes;

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ipnet::IpNet;
use runtime::Backoff;

pub(super) use self::agreement::Agreement;
use super::received::Received;
use crate::message::{self, Message, Notification, Open, Path};
use crate::peer::{Afi, Peer};

/// The hold time until the peer's OPEN.
const OPEN_WAIT: Duration = Duration::from_secs(240);
/// A session that has lasted this long resets the pause between attempts. A new connection may also replace it.
const STABLE: Duration = Duration::from_secs(10);
/// After an error a router turns connections away without a reason: BIRD for up to this long.
const HOLD_DOWN: Duration = Duration::from_secs(300);

/// Who has opened a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Ours,
    Theirs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum State {
    Idle,
    Active,
    Connect,
    OpenSent,
    OpenConfirm,
    Established,
}

#[derive(Debug, PartialEq)]
pub(super) enum Action {
    /// The answer is [`Session::handle_connected`] or [`Session::handle_connect_failure`].
    Connect,
    Send(Side, Vec<u8>),
    Close(Side),
    /// The answer is [`Session::send_table`].
    SendTable(Afi),
    /// `None` takes the route back.
    Learn(IpNet, Option<Arc<Path>>),
}

/// Why a session ends for good.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stop {
    /// The agent ends.
    Shutdown,
    /// Another session with the same router follows.
    Reconfigured,
    Deconfigured,
}

/// Our addresses for a connection: its own, and one of the other family.
#[derive(Debug, Clone, Copy)]
pub(super) struct LocalAddresses {
    pub(super) own: IpAddr,
    pub(super) other: Option<IpAddr>,
}

pub(super) struct Session {
    peer: Arc<Peer>,
    connections: [Option<Connection>; 2],
    is_connecting: bool,
    retry_at: Option<Instant>,
    backoff: Backoff,
    /// From 0 to 1, so that the nodes do not all come back at once.
    jitter: f64,
    /// No session has been established yet.
    is_restarting: bool,
    received: Received,
    stale_until: Option<Instant>,
    error: String,
    /// When a NOTIFICATION has given `error`.
    notified_at: Option<Instant>,
    actions: VecDeque<Action>,
}

struct Connection {
    addresses: LocalAddresses,
    input: Vec<u8>,
    /// From the peer's OPEN on.
    agreement: Option<Agreement>,
    established: Option<Instant>,
    hold_until: Option<Instant>,
    keepalive_at: Option<Instant>,
}

impl Side {
    pub(super) const BOTH: [Self; 2] = [Self::Ours, Self::Theirs];

    fn other(self) -> Self {
        if self == Self::Ours { Self::Theirs } else { Self::Ours }
    }
}

impl Session {
    pub(super) fn new(now: Instant, peer: Arc<Peer>, jitter: f64) -> Self {
        Self {
            backoff: Backoff::new(Duration::from_secs(1), Duration::from_secs(peer.connect_retry_secs.into())),
            peer,
            connections: [None, None],
            is_connecting: false,
            retry_at: Some(now),
            jitter,
            is_restarting: true,
            received: Received::default(),
            stale_until: None,
            error: String::new(),
            notified_at: None,
            actions: VecDeque::new(),
        }
    }

    pub(super) fn state(&self) -> State {
        let of = |connection: &Connection| match connection {
            Connection { established: Some(_), .. } => State::Established,
            Connection { agreement: Some(_), .. } => State::OpenConfirm,
            _ => State::OpenSent,
        };
        let waiting = if self.peer.listen_port.is_some() { State::Active } else { State::Idle };
        self.connections.iter().flatten().map(of).max().unwrap_or(if self.is_connecting {
            State::Connect
        } else {
            waiting
        })
    }

    /// Why the last attempt or session has ended.
    pub(super) fn error(&self) -> &str {
        &self.error
    }

    pub(super) fn established(&self) -> Option<(Side, Instant, &Agreement)> {
        Side::BOTH.into_iter().find_map(|side| {
            let connection = self.connections[side as usize].as_ref()?;
            Some((side, connection.established?, connection.agreement.as_ref()?))
        })
    }

    pub(super) fn poll_action(&mut self) -> Option<Action> {
        self.actions.pop_front()
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let timers = self.connections.iter().flatten().flat_map(|it| [it.hold_until, it.keepalive_at]);
        timers.chain([self.retry_at, self.stale_until]).flatten().min()
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) {
        let is_due = |at: Option<Instant>| at.is_some_and(|at| at <= now);
        for side in Side::BOTH {
            let Some(connection) = &self.connections[side as usize] else { continue };
            if is_due(connection.hold_until) {
                self.fail(
                    now,
                    side,
                    &Notification::HOLD_TIMER_EXPIRED,
                    "the peer was silent for the hold time".to_owned(),
                );
            } else if is_due(connection.keepalive_at) {
                self.send_keepalive(now, side);
            }
        }
        if is_due(self.stale_until) {
            self.stale_until = None;
            Afi::ALL.into_iter().for_each(|afi| self.forget_stale(afi));
        }
        if is_due(self.retry_at) {
            (self.retry_at, self.is_connecting) = (None, true);
            self.actions.push_back(Action::Connect);
        }
    }

    /// Whether a new connection is of use. If the side has one already, that stays.
    pub(super) fn accepts(&self, side: Side) -> bool {
        self.connections[side as usize].is_none() && (side == Side::Theirs || self.established().is_none())
    }

    pub(super) fn handle_connected(&mut self, now: Instant, side: Side, addresses: LocalAddresses) {
        self.is_connecting &= side == Side::Theirs;
        if !self.accepts(side) {
            return;
        }
        let hold_until = Some(now + OPEN_WAIT);
        self.connections[side as usize] = Some(Connection {
            addresses,
            input: Vec::new(),
            agreement: None,
            established: None,
            hold_until,
            keepalive_at: None,
        });
        self.actions.push_back(Action::Send(side, agreement::our_open(&self.peer, self.is_restarting).encode()));
    }

    pub(super) fn handle_connect_failure(&mut self, now: Instant, why: String) {
        (self.is_connecting, self.notified_at) = (false, None);
        self.retry(now, why);
    }

    /// The connection has ended without a NOTIFICATION.
    pub(super) fn handle_closed(&mut self, now: Instant, side: Side, why: String) {
        self.notified_at.take_if(|at| now > *at + HOLD_DOWN);
        let why = if self.notified_at.is_some() { self.error.clone() } else { why };
        self.close(now, side, true, why);
    }

    pub(super) fn handle_bfd_down(&mut self, now: Instant) {
        if let Some((side, ..)) = self.established() {
            self.fail(now, side, &Notification::BFD_DOWN, "BFD has found the path broken".to_owned());
        }
    }

    /// The peer answers again, so there is no reason to wait.
    pub(super) fn handle_bfd_up(&mut self, now: Instant) {
        self.backoff.reset();
        self.retry_at = self.retry_at.map(|_| now);
    }

    pub(super) fn handle_bytes(&mut self, now: Instant, side: Side, bytes: &[u8]) {
        let Some(connection) = &mut self.connections[side as usize] else { return };
        let (mut input, mut done) = (std::mem::take(&mut connection.input), 0);
        input.extend_from_slice(bytes);
        while let Some(connection) = &mut self.connections[side as usize] {
            match message::decode(
                &input[done..],
                connection.agreement.as_ref().map(|it| it.dialect).unwrap_or_default(),
            ) {
                Ok(None) => return connection.input = input.split_off(done),
                Ok(Some((message, length))) => {
                    done += length;
                    self.handle_message(now, side, message);
                }
                Err(error) => self.fail(now, side, &error, format!("the peer has sent a wrong message: {error}")),
            }
        }
    }

    pub(super) fn stop(&mut self, why: Stop) {
        for side in Side::BOTH {
            let Some(connection) = self.connections[side as usize].take() else { continue };
            // After a NOTIFICATION the router would drop our routes, also those that it keeps from an earlier session.
            let is_graceful = connection.agreement.map_or(self.peer.restart_secs.is_some(), |it| it.restart.is_some());
            let notification = match why {
                Stop::Deconfigured => Some(Notification::DECONFIGURED),
                _ if is_graceful => None,
                Stop::Reconfigured => Some(Notification::RECONFIGURED),
                Stop::Shutdown => Some(Notification::SHUTDOWN),
            };
            self.actions.extend(notification.map(|it| Action::Send(side, it.encode())));
            self.actions.push_back(Action::Close(side));
        }
    }

    fn handle_message(&mut self, now: Instant, side: Side, message: Message) {
        let Some(connection) = &mut self.connections[side as usize] else { return };
        if let Some(agreement) = &connection.agreement {
            connection.hold_until = agreement.hold_until(now);
        }
        match (message, connection.agreement.is_some(), connection.established.is_some()) {
            (Message::Notification(error), ..) => {
                self.close(now, side, false, format!("the peer has ended the session: {error}{}", error.advice()));
            }
            (Message::Open(open), false, _) => self.handle_open(now, side, &open),
            (Message::Keepalive, true, false) => self.establish(now, side),
            (Message::Keepalive, _, true) => {}
            (Message::Update(update), _, true) => self.handle_update(now, side, update),
            (Message::Refresh(afi), _, true) => self.actions.extend(afi.map(Action::SendTable)),
            (_, is_open, is_established) => {
                let error = Notification::new(5, 1 + u8::from(is_open) + u8::from(is_established));
                self.fail(now, side, &error, "the peer has sent a message out of turn".to_owned());
            }
        }
    }

    fn handle_open(&mut self, now: Instant, side: Side, open: &Open) {
        let Some(connection) = &self.connections[side as usize] else { return };
        let agreement = match Agreement::new(&self.peer, open, connection.addresses) {
            Ok(agreement) => agreement,
            Err((error, why)) => return self.fail(now, side, &error, why),
        };
        if let Some(Connection { agreement: Some(other), established, .. }) = &self.connections[side.other() as usize] {
            let has_restarted =
                |since: &Instant| now >= *since + STABLE || open.restart.as_ref().is_some_and(|it| it.has_restarted);
            let is_ours_kept = (self.peer.router_id, self.peer.local_asn) > (open.id, open.asn);
            let loser = match established {
                Some(since) if other.restart.is_some() && has_restarted(since) => None,
                Some(_) => Some(side),
                None => Some(if is_ours_kept { Side::Theirs } else { Side::Ours }),
            };
            match loser {
                Some(loser) => {
                    self.fail(now, loser, &Notification::COLLISION, "two connections have collided".to_owned())
                }
                None => self.close(now, side.other(), true, "the peer has restarted".to_owned()),
            }
        }
        if let Some(connection) = &mut self.connections[side as usize] {
            (connection.hold_until, connection.agreement) = (agreement.hold_until(now), Some(agreement));
            self.send_keepalive(now, side);
        }
    }

    fn establish(&mut self, now: Instant, side: Side) {
        let Some(connection) = &mut self.connections[side as usize] else { return };
        connection.established = Some(now);
        if self.connections[side.other() as usize].is_some() {
            self.fail(now, side.other(), &Notification::COLLISION, String::new());
        }
        (self.retry_at, self.notified_at, self.is_restarting) = (None, None, false);
        self.error.clear();
        self.begin_exchange(now);
    }

    fn send_keepalive(&mut self, now: Instant, side: Side) {
        if let Some(Connection { agreement: Some(agreement), keepalive_at, .. }) = &mut self.connections[side as usize]
        {
            let time = Duration::from_secs(agreement.keepalive_secs.into());
            *keepalive_at = (!time.is_zero()).then(|| now + time.mul_f64(0.75 + self.jitter / 4.0));
            self.actions.push_back(Action::Send(side, message::keepalive()));
        }
    }

    fn fail(&mut self, now: Instant, side: Side, error: &Notification, why: String) {
        self.actions.push_back(Action::Send(side, error.encode()));
        self.close(now, side, false, why);
    }

    fn close(&mut self, now: Instant, side: Side, is_graceful: bool, why: String) {
        let Some(connection) = self.connections[side as usize].take() else { return };
        self.actions.push_back(Action::Close(side));
        if let (Some(since), Some(agreement)) = (connection.established, connection.agreement) {
            if now >= since + STABLE {
                self.backoff.reset();
            }
            self.end_exchange(now, agreement.restart.filter(|_| is_graceful));
        }
        if !is_graceful && self.established().is_none() {
            self.notified_at = Some(now);
        }
        self.retry(now, why);
    }

    fn retry(&mut self, now: Instant, why: String) {
        if self.established().is_some() {
            return;
        }
        self.error = why;
        if !self.is_connecting && self.retry_at.is_none() && self.connections[Side::Ours as usize].is_none() {
            self.retry_at = Some(now + self.backoff.next(self.jitter));
        }
    }
}

#[cfg(test)]
mod tests;
