//! The state machine of one session.
//!
//! A session outlives a planned restart (RFC 5882 section 4.3.2.2.1): the agent that ends announces a long interval, and the next
//! one goes on with the same discriminators.

use std::time::{Duration, Instant};

use super::packet::{Packet, State};
use super::{Settings, Status};

/// The interval of a session that is not up.
const SLOW_MICROS: u32 = 1_000_000;
/// How long a resumed session waits for the peer's first packet.
const RESUME: Duration = Duration::from_secs(5);

const DETECTION_TIME_EXPIRED: u8 = 1;
const NEIGHBOR_SIGNALED_DOWN: u8 = 3;
const ADMINISTRATIVELY_DOWN: u8 = 7;

pub(super) struct Session {
    settings: Settings,
    state: State,
    diagnostic: u8,
    mine: u32,
    yours: u32,
    /// The peer's last packet; none since the start or the last timeout.
    remote: Option<Packet>,
    is_polling: bool,
    owes_final: bool,
    /// When the last packet was sent, and the share of the interval after which the next is due. `None`: at once.
    sent: Option<(Instant, f64)>,
    detect_at: Option<Instant>,
    failures: u64,
}

impl Session {
    pub(super) fn new(settings: Settings, mine: u32) -> Self {
        Self {
            settings,
            state: State::Down,
            diagnostic: 0,
            mine,
            yours: 0,
            remote: None,
            is_polling: false,
            owes_final: false,
            sent: None,
            detect_at: None,
            failures: 0,
        }
    }

    pub(super) fn resume(now: Instant, settings: Settings, [mine, yours]: [u32; 2]) -> Self {
        Self { state: State::Up, yours, is_polling: true, detect_at: Some(now + RESUME), ..Self::new(settings, mine) }
    }

    pub(super) fn status(&self) -> Status {
        Status { state: self.state, failures: self.failures }
    }

    pub(super) fn settings(&self) -> Settings {
        self.settings
    }

    pub(super) fn configure(&mut self, settings: Settings) {
        if std::mem::replace(&mut self.settings, settings) != settings {
            (self.is_polling, self.sent) = (self.state == State::Up, None);
        }
    }

    pub(super) fn handle_packet(&mut self, now: Instant, packet: Packet) {
        if ![0, self.mine].contains(&packet.your_discriminator) {
            return;
        }
        self.is_polling &= !packet.is_final;
        self.owes_final |= packet.is_poll;
        match (self.state, packet.state) {
            (State::Init | State::Up, State::AdminDown) => self.enter(State::Down, NEIGHBOR_SIGNALED_DOWN),
            (State::Up, State::Down) => self.fail(NEIGHBOR_SIGNALED_DOWN),
            (State::Down, State::Down) => self.enter(State::Init, self.diagnostic),
            (State::Down | State::Init, State::Init) | (State::Init, State::Up) => self.enter(State::Up, 0),
            _ => {}
        }
        let interval = packet.transmit_micros.max(self.settings.receive_millis * 1000);
        self.detect_at = Some(now + Duration::from_micros(interval.into()) * packet.multiplier.into());
        (self.yours, self.remote) = (packet.my_discriminator, Some(packet));
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) {
        if self.detect_at.take_if(|at| *at <= now).is_some() {
            if self.state != State::Down {
                self.fail(DETECTION_TIME_EXPIRED);
            }
            (self.yours, self.remote) = (0, None);
        }
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.send_at().into_iter().chain(self.detect_at).min()
    }

    /// The packet that is due. `jitter` is from 0 to 1.
    pub(super) fn poll_packet(&mut self, now: Instant, jitter: f64) -> Option<Packet> {
        if std::mem::take(&mut self.owes_final) {
            return Some(Packet { is_poll: false, is_final: true, ..self.packet() });
        }
        let is_due = self.sent.is_none() || self.send_at().is_some_and(|at| at <= now);
        is_due.then(|| {
            self.sent = Some((now, 0.75 + jitter / 4.0));
            self.packet()
        })
    }

    /// The last packet of a session that is no longer wanted. The peer does not count it as a failure.
    pub(super) fn farewell(&self) -> Packet {
        Packet {
            state: State::AdminDown,
            diagnostic: ADMINISTRATIVELY_DOWN,
            is_poll: false,
            transmit_micros: SLOW_MICROS,
            ..self.packet()
        }
    }

    /// The last packet before a graceful restart, and the discriminators to resume with.
    pub(super) fn pause(&self) -> Option<(Packet, [u32; 2])> {
        let secs = self.settings.restart_secs.filter(|_| self.state == State::Up)?;
        let interval = u32::from(secs) * 1_000_000 / u32::from(self.settings.multiplier);
        let packet = self.packet();
        Some((
            Packet { is_poll: true, transmit_micros: interval.max(packet.transmit_micros), ..packet },
            [self.mine, self.yours],
        ))
    }

    fn fail(&mut self, diagnostic: u8) {
        // A resumed session that the peer has given up meanwhile says nothing about the path.
        self.failures += u64::from(self.state == State::Up && self.remote.is_some());
        self.enter(State::Down, diagnostic);
    }

    fn enter(&mut self, state: State, diagnostic: u8) {
        // The interval gets shorter with the state Up, and such a change is polled.
        (self.state, self.diagnostic, self.is_polling, self.sent) = (state, diagnostic, state == State::Up, None);
    }

    fn send_at(&self) -> Option<Instant> {
        let wanted = self.remote.map_or(1, |remote| remote.receive_micros);
        let is_demand = self.remote.is_some_and(|it| it.is_demand && it.state == State::Up) && self.state == State::Up;
        let (sent, share) = self.sent.filter(|_| wanted != 0 && (!is_demand || self.is_polling))?;
        Some(sent + Duration::from_micros(wanted.max(self.packet().transmit_micros).into()).mul_f64(share))
    }

    fn packet(&self) -> Packet {
        let transmit = self.settings.transmit_millis * 1000;
        Packet {
            diagnostic: self.diagnostic,
            state: self.state,
            is_poll: self.is_polling,
            is_final: false,
            is_demand: false,
            multiplier: self.settings.multiplier,
            my_discriminator: self.mine,
            your_discriminator: self.yours,
            transmit_micros: if self.state == State::Up { transmit } else { transmit.max(SLOW_MICROS) },
            receive_micros: self.settings.receive_millis * 1000,
        }
    }
}

#[cfg(test)]
mod tests;
