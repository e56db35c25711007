//! Handles one request, until the client has the response or resets the request.
//!
//! Unauthenticated clients can request pages and streams and never read the response. So these responses count against
//! the memory limit of incomplete requests, and are dropped when it is exhausted.

use std::{
    future::poll_fn,
    pin::{Pin, pin},
    sync::Arc,
    task::Poll,
};

use bytes::Bytes;
use h2::{RecvStream, server::SendResponse};
use http::{HeaderValue, Request, Response};
use http_body::Body as _;
use hyper::rt::Executor;
use hyper_util::rt::TokioExecutor;
use tonic::body::Body;

use super::{
    Http2Connection,
    reply::{self, SendMode},
};
use crate::{
    core::{Request as Ask, auth::Privilege},
    edge::{
        counted_body::{CountedBody, counted},
        fast_path, grpc, pages, peer,
        request_body::{REQUEST_BYTES, RawBody, RequestBody},
        request_memory::Reservation,
        unary::{self, Method},
    },
    metrics::Call,
};

/// Starts a task that handles a request.
pub(super) fn begin(connection: &Arc<Http2Connection>, request: Request<RecvStream>, respond: SendResponse<Bytes>) {
    let (client, executor) = (&connection.client, TokioExecutor::new());
    if client.peer.only_pages || !grpc::is_grpc(request.headers()) {
        return executor.execute(Box::pin(page(connection.clone(), request, respond)));
    }
    let call = client.shared.metrics.calls.begin(request.uri().path());
    let token = peer::token(request.headers()).cloned();
    match grpc::classify(client, request.map(|body| RequestBody::new(body, connection.clone(), token))) {
        grpc::Call::Unary(method, body) => executor.execute(unary(connection.clone(), method, body, call, respond)),
        grpc::Call::Other(request) => executor.execute(Box::pin(other(connection.clone(), request, call, respond))),
    }
}

async fn unary(
    connection: Arc<Http2Connection>,
    method: Method,
    mut body: RequestBody,
    call: Option<Call>,
    mut respond: SendResponse<Bytes>,
) {
    let client = &connection.client;
    let limit = client.shared.max_request_bytes + grpc::OVERHEAD_BYTES;
    let Some(message) = unless_reset(pin!(fast_path::read(&mut body, limit)), &mut respond).await else { return };
    let caller = client.caller(body.token());
    // Frees the memory that was reserved for the incomplete request.
    drop(body);
    let answered = match message {
        Ok(message) => {
            let answering = pin!(unary::ask(client, caller, method, message));
            let Some(answered) = unless_reset(answering, &mut respond).await else { return };
            answered
        }
        Err(status) => Err(status),
    };
    log_unsent(reply::send(counted(fast_path::answer(answered), call), &mut respond, SendMode::Answer).await);
}

async fn other(
    connection: Arc<Http2Connection>,
    request: Box<Request<RequestBody>>,
    call: Option<Call>,
    mut respond: SendResponse<Bytes>,
) {
    let token = request.body().token().cloned();
    let answering = pin!(grpc::answer(&connection.client, *request));
    let Some(answer) = unless_reset(answering, &mut respond).await else { return };
    let answer = counted(answer, call);
    // A separate task, so that the memory of the setup is not kept for as long as the stream lasts.
    if answer.body().is_stream() {
        return TokioExecutor::new().execute(stream(connection.clone(), token, answer, respond));
    }
    log_unsent(reply::send(answer, &mut respond, SendMode::Whole).await);
}

async fn stream(
    connection: Arc<Http2Connection>,
    token: Option<HeaderValue>,
    answer: Response<CountedBody>,
    mut respond: SendResponse<Bytes>,
) {
    let client = &connection.client;
    let is_known = client.handle.ask(client.caller(token.as_ref()), Ask::Header(Privilege::User)).await.is_ok();
    let mut sending = pin!(reply::send(answer, &mut respond, SendMode::Whole));
    if is_known {
        return log_unsent(sending.as_mut().await);
    }
    if let Ok(reservation) = client.shared.request_memory.reserve(REQUEST_BYTES).await {
        while_reserved(reservation, sending).await;
    }
}

async fn page(connection: Arc<Http2Connection>, request: Request<RecvStream>, mut respond: SendResponse<Bytes>) {
    let client = &connection.client;
    let is_head = *request.method() == http::Method::HEAD;
    let answering = pin!(pages::answer(client, request.map(RawBody)));
    let Some(mut page) = unless_reset(answering, &mut respond).await else { return };
    if is_head {
        page = page.map(|_| Body::empty());
    }
    // A JSON stream has no known length, and little of it is ever buffered.
    let bytes = page.body().size_hint().exact().unwrap_or(0) as usize;
    if let Ok(reservation) = client.shared.request_memory.reserve(REQUEST_BYTES + bytes).await {
        while_reserved(reservation, reply::send(page, &mut respond, SendMode::AsTaken)).await;
    }
}

async fn while_reserved(mut reservation: Reservation, sending: impl Future<Output = Result<(), h2::Error>>) {
    tokio::select! {
        sent = sending => log_unsent(sent),
        () = reservation.revoked() => {}
    }
}

fn log_unsent(sent: Result<(), h2::Error>) {
    if let Err(error) = sent {
        tracing::debug!(%error, "an answer was not taken");
    }
}

/// Waits for a response; `None` if the client resets the request. The future is pinned by the caller, because moving it
/// would be expensive.
async fn unless_reset<T>(
    mut answering: Pin<&mut impl Future<Output = T>>,
    respond: &mut SendResponse<Bytes>,
) -> Option<T> {
    poll_fn(|context| match answering.as_mut().poll(context) {
        Poll::Ready(answer) => Poll::Ready(Some(answer)),
        Poll::Pending => respond.poll_reset(context).map(|_| None),
    })
    .await
}
