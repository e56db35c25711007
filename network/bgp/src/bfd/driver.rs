//! Runs all sessions on a thread of their own: while the agent's tasks are busy, a late packet would take the node's routes away.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::UdpSocket;
use std::path::PathBuf;
use std::task::Poll;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use statedb::Writer;
use tables::Alarm;
use tokio::sync::watch;

use super::core::Session;
use super::packet::Packet;
use super::{Key, Settings, Statuses, socket};
use crate::peer::Afi;
use crate::saved;

const ALARM: &str = "bgp/bfd";
/// The pause before a socket is tried again.
const RETRY: Duration = Duration::from_secs(2);
/// The most datagrams of a socket in one round, so that a flood does not keep us from sending.
const BURST: usize = 256;

pub(crate) struct Inputs {
    /// It ends with the sender.
    pub(crate) wanted: watch::Receiver<BTreeMap<Key, Settings>>,
    pub(crate) statuses: watch::Sender<Statuses>,
    pub(crate) alarms: Writer<Alarm>,
    /// For the sessions that the next agent resumes.
    pub(crate) file: PathBuf,
}

#[derive(Serialize, Deserialize)]
struct Paused {
    key: Key,
    discriminators: [u32; 2],
    port: u16,
}

#[derive(Default)]
struct Sessions {
    running: BTreeMap<Key, (Session, UdpSocket)>,
    /// By family, and whether for several hops. The second is a copy of the first, to wait with.
    receivers: BTreeMap<(Afi, bool), (UdpSocket, tokio::net::UdpSocket)>,
    paused: Vec<Paused>,
}

/// Blocks its thread.
pub(crate) fn run(inputs: Inputs) {
    match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime.block_on(follow(inputs)),
        Err(error) => drop(inputs.alarms.upsert(Alarm::notice(ALARM, format!("BFD cannot start: {error}")))),
    }
}

async fn follow(Inputs { mut wanted, statuses, alarms, file }: Inputs) {
    let mut sessions = Sessions { paused: saved::read(&file).unwrap_or_default(), ..Sessions::default() };
    let _ = std::fs::remove_file(&file);
    let mut configure_at = None;
    loop {
        if configure_at.take_if(|at| *at <= runtime::now()).is_some() {
            let all = wanted.borrow_and_update().clone();
            match sessions.configure(&all) {
                Ok(()) => drop(alarms.delete(&ALARM.into())),
                Err(why) => {
                    alarms.upsert(Alarm::notice(ALARM, why));
                    configure_at = Some(runtime::now() + RETRY);
                }
            }
        }
        sessions.step();
        let now: Statuses = sessions.running.iter().map(|(key, (session, _))| (*key, session.status())).collect();
        statuses.send_if_modified(|known| std::mem::replace(known, now) != *known);
        let timeout =
            sessions.running.values().filter_map(|(session, _)| session.poll_timeout()).chain(configure_at).min();
        tokio::select! {
            changed = wanted.changed() => match changed {
                Ok(()) => configure_at = Some(runtime::now()),
                Err(_) => break,
            },
            () = sessions.readable() => {}
            () = runtime::sleep_until(timeout) => {}
        }
    }
    let paused = sessions.pause();
    if !paused.is_empty() {
        saved::write(&file, &paused);
    }
}

impl Sessions {
    fn configure(&mut self, wanted: &BTreeMap<Key, Settings>) -> Result<(), String> {
        let is_gone = |key: &Key, (session, _): &mut (Session, _)| {
            wanted.get(key).is_none_or(|it| it.local_address != session.settings().local_address)
        };
        for (key, (session, socket)) in self.running.extract_if(.., is_gone) {
            send_last(&socket, key, &session.farewell());
        }
        let needed: BTreeSet<_> = wanted.keys().map(|key| (Afi::of(key.address.ip), key.is_multihop)).collect();
        self.receivers.retain(|kind, _| needed.contains(kind));
        let mut result = Ok(());
        for (key, settings) in wanted {
            if let Err(error) = self.ensure(*key, *settings) {
                let (ip, port) = (key.address.ip, key.port());
                result = Err(format!(
                    "no BFD with {ip}: {error}; check that no other daemon on the node has UDP port {port}"
                ));
            }
        }
        result
    }

    fn ensure(&mut self, key: Key, settings: Settings) -> io::Result<()> {
        if let Some((session, _)) = self.running.get_mut(&key) {
            session.configure(settings);
            return Ok(());
        }
        let afi = Afi::of(key.address.ip);
        if let std::collections::btree_map::Entry::Vacant(entry) = self.receivers.entry((afi, key.is_multihop)) {
            let socket = socket::receiver(afi, key.port())?;
            entry.insert((socket.try_clone()?, tokio::net::UdpSocket::from_std(socket)?));
        }
        let paused = self.paused.extract_if(.., |it| it.key == key).next();
        let socket = socket::sender(key, settings, paused.as_ref().map(|it| it.port))?;
        let session = match paused {
            Some(paused) => Session::resume(runtime::now(), settings, paused.discriminators),
            None => Session::new(settings, rand::random_range(1..=u32::MAX)),
        };
        self.running.insert(key, (session, socket));
        Ok(())
    }

    fn step(&mut self) {
        let now = runtime::now();
        for ((_, is_multihop), (socket, waiter)) in &self.receivers {
            for _ in 0..BURST {
                // It reads whether or not a wake-up has said so yet. Otherwise a stall of this thread would look like silence.
                match socket::receive(socket, *is_multihop) {
                    Ok(Some((key, packet))) => {
                        self.running.get_mut(&key).into_iter().for_each(|(it, _)| it.handle_packet(now, packet))
                    }
                    Ok(None) => {}
                    Err(error) => {
                        let _ = waiter.try_io(tokio::io::Interest::READABLE, || io::Result::<()>::Err(error));
                        break;
                    }
                }
            }
        }
        for (key, (session, socket)) in &mut self.running {
            session.handle_timeout(now);
            while let Some(packet) = session.poll_packet(now, rand::random()) {
                // A packet that cannot be sent is as good as lost, which the peer notices.
                let _ = socket.send_to(&packet.encode(), key.address.at(key.port()));
            }
        }
    }

    async fn readable(&self) {
        std::future::poll_fn(|context| {
            match self.receivers.values().any(|(_, it)| it.poll_recv_ready(context).is_ready()) {
                true => Poll::Ready(()),
                false => Poll::Pending,
            }
        })
        .await;
    }

    fn pause(self) -> Vec<Paused> {
        let mut paused = self.paused;
        for (key, (session, socket)) in self.running {
            let pause = session.pause();
            send_last(&socket, key, &pause.map_or_else(|| session.farewell(), |(packet, _)| packet));
            let port = socket.local_addr().map_or(*socket::SOURCE_PORTS.start(), |at| at.port());
            paused.extend(pause.map(|(_, discriminators)| Paused { key, discriminators, port }));
        }
        paused
    }
}

/// Several times, because nobody waits for an answer.
fn send_last(socket: &UdpSocket, key: Key, packet: &Packet) {
    for _ in 0..3 {
        let _ = socket.send_to(&packet.encode(), key.address.at(key.port()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_session_that_0_3_has_paused_is_read() {
        let paused: Vec<Paused> = saved::tests::read_released("bfd.json");
        let [session] = &paused[..] else { panic!("{} sessions", paused.len()) };
        assert!(!session.key.is_multihop && !session.discriminators.contains(&0) && session.port >= 49152);
    }
}
