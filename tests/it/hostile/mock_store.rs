//! A store that answers Range and Watch as etcd does, until a test makes it answer otherwise.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use anyhow::{Context, Result};
use bytes::{BufMut, Bytes};
use h2::server::SendResponse;
use h2::{RecvStream, SendStream};
use kvstore_server::pb::etcdserverpb::watch_request::RequestUnion;
use kvstore_server::pb::etcdserverpb::{RangeRequest, RangeResponse, ResponseHeader, WatchRequest, WatchResponse};
use kvstore_server::pb::mvccpb::{Event, KeyValue};
use parking_lot::Mutex;
use prost::Message;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

/// Events that are kept for watches.
const HISTORY: usize = 30_000;

/// Longer messages are announced with their length and filled with zeros, which saves the test a copy for each request.
const LONG: usize = 64 << 20;
static ZEROS: [u8; 1 << 20] = [0; 1 << 20];

/// Changes the answer to a list.
pub(super) type Lie = Box<dyn Fn(&RangeRequest, &mut RangeResponse) + Send>;

/// Clones are the same store.
#[derive(Clone, Default)]
pub(super) struct MockStore {
    state: Arc<Mutex<State>>,
    changed: watch::Sender<()>,
}

#[derive(Default)]
pub(super) struct State {
    keys: BTreeMap<Bytes, KeyValue>,
    history: VecDeque<Event>,
    writes: i64,
    /// Watches end when it changes, as if their revision were compacted.
    epoch: u64,
    /// How often it was replaced by another store.
    pub(super) generation: u64,
    /// For the lists of a prefix.
    pub(super) lie: Option<(String, Lie)>,
    /// Every request fails with this message, in the percent-encoding of gRPC.
    pub(super) failure: Option<&'static str>,
    pub(super) tls: Option<TlsAcceptor>,
    pub(super) connections: usize,
}

// === impl MockStore ===

impl MockStore {
    /// Puts a key; `None` deletes it.
    pub(super) fn write(&self, key: &str, value: Option<Bytes>) {
        let mut state = self.state.lock();
        state.writes += 1;
        let (key, kind) = (Bytes::from(key.to_owned()), i32::from(value.is_none()));
        let kv = key_value(key.clone(), value.clone().unwrap_or_default(), state.writes + 1);
        drop(if value.is_some() { state.keys.insert(key, kv.clone()) } else { state.keys.remove(&key) });
        if state.history.len() == HISTORY {
            state.history.pop_front();
        }
        state.history.push_back(Event { r#type: kind, kv: Some(kv), prev_kv: None });
        self.changed.send_replace(());
    }

    /// Changes its behaviour, and makes its readers list again.
    pub(super) fn change(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.state.lock();
        change(&mut state);
        state.epoch += 1;
        self.changed.send_replace(());
    }

    pub(super) fn connections(&self) -> usize {
        self.state.lock().connections
    }

    pub(super) async fn serve(self, listener: std::net::TcpListener) -> Result<()> {
        listener.set_nonblocking(true)?;
        let listener = tokio::net::TcpListener::from_std(listener)?;
        let mut connections = JoinSet::new();
        loop {
            let ((socket, _), store) = (listener.accept().await?, self.clone());
            socket.set_nodelay(true)?;
            store.state.lock().connections += 1;
            let tls = store.state.lock().tls.clone();
            while connections.try_join_next().is_some() {}
            connections.spawn(async move {
                match tls {
                    Some(tls) => store.connection(tls.accept(socket).await?).await,
                    None => store.connection(socket).await,
                }
            });
        }
    }

    async fn connection(self, socket: impl AsyncRead + AsyncWrite + Unpin) -> Result<()> {
        let mut connection = h2::server::handshake(socket).await?;
        let mut requests = JoinSet::new();
        while let Some((request, reply)) = connection.accept().await.transpose()? {
            requests.spawn(self.clone().request(request, reply));
        }
        Ok(())
    }

    async fn request(self, mut request: http::Request<RecvStream>, mut reply: SendResponse<Bytes>) -> Result<()> {
        let mut body = Vec::new();
        while body
            .first_chunk()
            .is_none_or(|[_, length @ ..]: &[u8; 5]| body.len() < 5 + u32::from_be_bytes(*length) as usize)
        {
            let data = request.body_mut().data().await.context("the request ends early")??;
            request.body_mut().flow_control().release_capacity(data.len())?;
            body.extend(data);
        }
        let head = http::Response::builder().header("content-type", "application/grpc");
        let failure = self.state.lock().failure;
        if let Some(message) = failure {
            reply.send_response(head.header("grpc-status", "14").header("grpc-message", message).body(())?, true)?;
            return Ok(());
        }
        let mut stream = reply.send_response(head.body(())?, false)?;
        if request.uri().path().ends_with("/Watch") {
            self.watch(WatchRequest::decode(&body[5..])?, &mut stream).await?;
        } else {
            let answer = self.state.lock().range(&RangeRequest::decode(&body[5..])?);
            send(&mut stream, &answer)?;
        }
        Ok(stream.send_trailers([("grpc-status".try_into()?, 0.into())].into_iter().collect())?)
    }

    async fn watch(&self, request: WatchRequest, stream: &mut SendStream<Bytes>) -> Result<()> {
        let Some(RequestUnion::CreateRequest(asked)) = request.request_union else { return Ok(()) };
        let (mut changed, mut next, epoch) = (self.changed.subscribe(), asked.start_revision, self.state.lock().epoch);
        send(stream, &WatchResponse { header: self.state.lock().header(), created: true, ..Default::default() })?;
        loop {
            let mut answer = WatchResponse::default();
            {
                let state = self.state.lock();
                let missed = usize::try_from(state.writes + 2 - next).unwrap_or_default();
                answer.header = state.header();
                if state.epoch != epoch || missed > state.history.len() {
                    return send(stream, &WatchResponse { canceled: true, compact_revision: next + 1, ..answer });
                }
                let is_asked =
                    |event: &&Event| event.kv.as_ref().is_some_and(|kv| has(&asked.key, &asked.range_end, &kv.key));
                answer.events = state.history.range(state.history.len() - missed..).filter(is_asked).cloned().collect();
                next = state.writes + 2;
            }
            if !answer.events.is_empty() {
                send(stream, &answer)?;
            }
            tokio::select! {
                changed = changed.changed() => changed?,
                _ = std::future::poll_fn(|context| stream.poll_reset(context)) => return Ok(()),
            }
        }
    }
}

// === impl State ===

impl State {
    /// Loses the keys of a prefix without an event.
    pub(super) fn lose(&mut self, prefix: &str) {
        self.keys.retain(|key, _| !key.starts_with(prefix.as_bytes()));
    }

    fn header(&self) -> Option<ResponseHeader> {
        Some(ResponseHeader { cluster_id: 1 + self.generation, revision: self.writes + 1, ..Default::default() })
    }

    fn range(&self, asked: &RangeRequest) -> RangeResponse {
        let keys = self.keys.range(asked.key.clone()..).take_while(|(key, _)| has(&asked.key, &asked.range_end, key));
        let (count, limit) = (keys.clone().count(), if asked.limit > 0 { asked.limit as usize } else { usize::MAX });
        let kvs = keys.take(limit).map(|(_, kv)| kv.clone()).collect();
        let mut answer = RangeResponse { header: self.header(), kvs, more: count > limit, count: count as i64 };
        if let Some((prefix, lie)) = &self.lie
            && asked.key.starts_with(prefix.as_bytes())
            && !asked.range_end.is_empty()
        {
            lie(asked, &mut answer);
        }
        answer
    }
}

pub(super) fn key_value(key: Bytes, value: Bytes, revision: i64) -> KeyValue {
    KeyValue { key, value, create_revision: revision, mod_revision: revision, version: 1, lease: 0 }
}

fn has(start: &[u8], end: &[u8], key: &[u8]) -> bool {
    if end.is_empty() { key == start } else { start <= key && key < end }
}

fn send(stream: &mut SendStream<Bytes>, message: &impl Message) -> Result<()> {
    let (length, mut frame) = (message.encoded_len(), vec![0]);
    frame.put_u32(length.try_into()?);
    if length <= LONG {
        message.encode(&mut frame)?;
        return Ok(stream.send_data(frame.into(), false)?);
    }
    stream.send_data(frame.into(), false)?;
    for sent in (0..length).step_by(ZEROS.len()) {
        stream.send_data(Bytes::from_static(&ZEROS[..ZEROS.len().min(length - sent)]), false)?;
    }
    Ok(())
}
