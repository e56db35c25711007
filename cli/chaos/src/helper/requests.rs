//! Numbered HTTP requests, each on a connection of its own, logged at both ends.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use netlink::Namespace;
use testbed::flow::FlowReport;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;

use crate::objects::ALLOWED_URL;
use crate::protocol::Probe;

/// A request that takes longer counts as lost.
const LIMIT: Duration = Duration::from_secs(5);
const MAX_HEAD: u64 = 8 << 10;

/// When each number arrived.
pub(super) type Arrived = watch::Sender<BTreeMap<u64, Instant>>;

pub(super) struct Client {
    stop: oneshot::Sender<()>,
    thread: JoinHandle<Result<FlowReport>>,
}

impl Client {
    pub(super) fn start(netns: Namespace, probe: &Probe) -> Self {
        let (target, interval) = (probe.target, Duration::from_secs(10) / probe.rate.max(1));
        let (stop, stopped) = oneshot::channel();
        let url = if probe.is_allowed { ALLOWED_URL } else { "/forbidden/" };
        // Sockets belong to the network namespace of the thread that opens them.
        let run = move || {
            Ok(tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()?
                .block_on(send(target, url, interval, stopped)))
        };
        Self { stop, thread: std::thread::spawn(move || netns.enter(run)?) }
    }

    pub(super) fn stop(self) -> Result<FlowReport> {
        drop(self.stop);
        self.thread.join().map_err(|_| anyhow!("the sender of requests died"))?
    }
}

async fn send(
    target: SocketAddr,
    url: &'static str,
    interval: Duration,
    mut stopped: oneshot::Receiver<()>,
) -> FlowReport {
    let (began, mut ticks) = (Instant::now(), tokio::time::interval(interval));
    let (mut sent, mut requests) = (BTreeMap::new(), JoinSet::new());
    for number in 0.. {
        tokio::select! { biased; _ = ticks.tick() => {}, _ = &mut stopped => break }
        sent.insert(number, Instant::now());
        requests.spawn(async move {
            let is_answered = tokio::time::timeout(LIMIT, get(target, format!("{url}{number}"))).await.ok()?.ok()?;
            is_answered.then(|| (number, Instant::now()))
        });
    }
    let nominal = began.elapsed().div_duration_f64(interval) as u64;
    let answered = requests.join_all().await.into_iter().flatten().collect();
    FlowReport { name: url.to_owned(), nominal, sent, received: BTreeMap::new(), answered }
}

async fn get(target: SocketAddr, url: String) -> std::io::Result<bool> {
    let mut stream = TcpStream::connect(target).await?;
    stream.write_all(format!("GET {url} HTTP/1.1\r\nHost: chaos\r\nConnection: close\r\n\r\n").as_bytes()).await?;
    let mut answer = Vec::new();
    stream.take(MAX_HEAD).read_to_end(&mut answer).await?;
    Ok(answer.starts_with(b"HTTP/1.1 200"))
}

pub(super) async fn serve(listener: TcpListener, arrived: Arrived) {
    let mut connections = JoinSet::new();
    while let Ok((stream, _)) = listener.accept().await {
        connections.spawn(tokio::time::timeout(LIMIT, answer(stream, arrived.clone())));
        while connections.try_join_next().is_some() {}
    }
}

async fn answer(mut stream: TcpStream, arrived: Arrived) -> Option<()> {
    let mut lines = BufReader::new((&mut stream).take(MAX_HEAD)).lines();
    let number = lines.next_line().await.ok()??.split(' ').nth(1)?.rsplit('/').next()?.parse().ok()?;
    arrived.send_modify(|arrived| _ = arrived.insert(number, Instant::now()));
    while !lines.next_line().await.ok()??.is_empty() {}
    stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n").await.ok()
}
