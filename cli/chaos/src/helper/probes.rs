//! The ends of the paths that are in this node's pods.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use futures_util::future::try_join_all;
use testbed::flow::{FlowReport, Receiver, Sender};
use testbed::stream::{self, StreamReport};
use tokio::task::{JoinSet, block_in_place, spawn_blocking};

use super::pods::Pods;
use super::{moment, requests};
use crate::layout::Load;
use crate::protocol::{Log, Probe, Sent};

const CONNECT: Duration = Duration::from_secs(5);

/// By port.
#[derive(Default)]
pub(super) struct Probes {
    sending: BTreeMap<u16, Sending>,
    listening: BTreeMap<u16, Listening>,
    servers: JoinSet<()>,
}

enum Sending {
    Datagrams(Sender),
    Stream(stream::Client),
    Requests(requests::Client),
}

enum Listening {
    Datagrams(Receiver),
    Requests(requests::Arrived),
}

impl Probes {
    /// Replaces all probes.
    pub(super) async fn listen(&mut self, pods: &Pods, probes: &[Probe]) -> Result<()> {
        self.stop_sending().await.and(self.stop_listening().await)?;
        for probe in probes {
            let (netns, port) = (pods.netns(&probe.pod)?, probe.target.port());
            let failed = || format!("listen on port {port} in pod {}", probe.pod);
            if probe.load == Load::Datagrams {
                let socket = netns.enter(|| UdpSocket::bind(any(probe, port)))?.with_context(failed)?;
                self.listening.insert(port, Listening::Datagrams(Receiver::on(socket)?));
                continue;
            }
            let listener = netns.enter(|| TcpListener::bind(any(probe, port)))?.with_context(failed)?;
            listener.set_nonblocking(true)?;
            let listener = tokio::net::TcpListener::from_std(listener)?;
            if probe.load == Load::Stream {
                self.servers.spawn(echo(listener));
            } else {
                let arrived = requests::Arrived::default();
                self.servers.spawn(requests::serve(listener, arrived.clone()));
                self.listening.insert(port, Listening::Requests(arrived));
            }
        }
        Ok(())
    }

    pub(super) async fn send(&mut self, pods: &Pods, probes: &[Probe]) -> Result<()> {
        for probe @ Probe { pod, target, .. } in probes {
            let netns = pods.netns(pod)?;
            let sending = match probe.load {
                Load::Datagrams => Sending::Datagrams(Sender::on(
                    pod,
                    netns.enter(|| UdpSocket::bind(any(probe, 0)))??,
                    *target,
                    probe.rate,
                )?),
                Load::Stream => {
                    let stream = block_in_place(|| netns.enter(|| TcpStream::connect_timeout(target, CONNECT)))?;
                    Sending::Stream(stream::Client::on(
                        pod,
                        stream.with_context(|| format!("connect from {pod} to {target}"))?,
                    )?)
                }
                Load::Requests => Sending::Requests(requests::Client::start(netns, probe)),
            };
            self.sending.insert(target.port(), sending);
        }
        Ok(())
    }

    /// Each waits a moment for what is on its way, so all stop at once.
    pub(super) async fn stop_sending(&mut self) -> Result<BTreeMap<u16, Sent>> {
        let numbers = |FlowReport { nominal, sent, answered, .. }| Sent::Numbers {
            nominal,
            sent: log(sent),
            answered: log(answered),
        };
        let stop = move |sending| match sending {
            Sending::Datagrams(sender) => sender.stop().map(numbers),
            Sending::Requests(client) => client.stop().map(numbers),
            Sending::Stream(client) => client.stop().map(|StreamReport { echoed, longest_gap, broken, .. }| {
                Sent::Stream { echoed, longest_gap, broken: broken.map(|(at, how)| (moment(at), how)) }
            }),
        };
        let all = std::mem::take(&mut self.sending).into_iter();
        try_join_all(all.map(|(port, it)| spawn_blocking(move || Ok((port, stop(it)?))))).await?.into_iter().collect()
    }

    pub(super) async fn stop_listening(&mut self) -> Result<BTreeMap<u16, Log>> {
        self.servers.shutdown().await;
        let stop = |listening| match listening {
            Listening::Datagrams(receiver) => receiver.stop(),
            Listening::Requests(arrived) => Ok(arrived.borrow().clone()),
        };
        let all = std::mem::take(&mut self.listening).into_iter();
        try_join_all(all.map(|(port, it)| spawn_blocking(move || Ok((port, log(stop(it)?))))))
            .await?
            .into_iter()
            .collect()
    }
}

async fn echo(listener: tokio::net::TcpListener) {
    if let Ok((mut stream, _)) = listener.accept().await {
        stream.set_nodelay(true).ok();
        let (mut reader, mut writer) = stream.split();
        // The client reports a connection that breaks.
        tokio::io::copy(&mut reader, &mut writer).await.ok();
    }
}

fn any(probe: &Probe, port: u16) -> SocketAddr {
    if probe.target.is_ipv6() { (Ipv6Addr::UNSPECIFIED, port).into() } else { (Ipv4Addr::UNSPECIFIED, port).into() }
}

fn log(times: BTreeMap<u64, Instant>) -> Log {
    times.into_iter().map(|(number, at)| (number, moment(at))).collect()
}
