//! The body of a gRPC request. If all of it is available at once, it is simply read. A request that is slow, or
//! announces a long message, must reserve memory from the budget of all incomplete requests; and a long message is
//! accepted only from an authorized caller.

mod message_tracker;

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use h2::RecvStream;
use http::HeaderValue;
use http_body::{Body, Frame};
use tonic::Status;

use super::{
    client_context::ask_and_audit, grpc_encoding::status, http2_connection::Http2Connection,
    request_memory::Reservation,
};
use crate::core::{Failure, Request as Ask, auth::Privilege};
use message_tracker::MessageTracker;

/// Accounted memory of a request without data: its stream and its task.
pub(super) const REQUEST_BYTES: usize = 8 << 10;
/// The longest message that anybody may send, equal to the first window of a connection: enough for a name and a
/// password.
pub(super) const SHORT_BYTES: usize = 64 << 10;

/// The bytes of a request. Reading them frees window for more.
pub(super) struct RawBody(pub(super) RecvStream);

pub(super) struct RequestBody {
    body: RawBody,
    connection: Arc<Http2Connection>,
    token: Option<HeaderValue>,
    /// The request is a stream of messages. Messages that were read are not kept.
    is_stream: bool,
    message: MessageTracker,
    memory_wait: Option<Box<MemoryWait>>,
}

type Reserving = Pin<Box<dyn Future<Output = Result<Reservation, Status>> + Send>>;

/// Memory reserved for a request that was not complete at once.
struct MemoryWait {
    bytes: usize,
    reserving: Option<Reserving>,
    reservation: Option<Reservation>,
}

async fn reserve_memory(
    connection: Arc<Http2Connection>,
    token: Option<HeaderValue>,
    bytes: usize,
) -> Result<Reservation, Status> {
    let client = &connection.client;
    if bytes > REQUEST_BYTES + SHORT_BYTES {
        let caller = client.caller(token.as_ref());
        ask_and_audit(client, caller, || "a long request".to_owned(), Ask::Header(Privilege::User)).await?;
        connection.widen();
    }
    client.shared.request_memory.reserve(bytes).await.map_err(status)
}

// === impl RequestBody ===

impl RequestBody {
    pub(super) fn new(body: RecvStream, connection: Arc<Http2Connection>, token: Option<HeaderValue>) -> Self {
        Self {
            body: RawBody(body),
            connection,
            token,
            is_stream: false,
            message: MessageTracker::default(),
            memory_wait: None,
        }
    }

    /// The authentication token of the request.
    pub(super) fn token(&self) -> Option<&HeaderValue> {
        self.token.as_ref()
    }

    /// Marks the request as a stream of messages.
    pub(super) fn set_stream(&mut self) {
        self.is_stream = true;
    }

    /// Memory that the request needs, as far as is known; none between two messages of a stream.
    fn needs(&self) -> usize {
        let rests = self.is_stream && self.message.whole > 0 && self.message.is_between();
        if rests { 0 } else { REQUEST_BYTES + self.message.length }
    }

    fn wait_for(&mut self, bytes: usize) {
        if self.memory_wait.as_ref().is_none_or(|memory_wait| memory_wait.bytes < bytes) {
            let reserving = reserve_memory(self.connection.clone(), self.token.clone(), bytes);
            // The old reservation is freed first: two requests that both hold memory and want more would block each
            // other.
            self.memory_wait =
                Some(Box::new(MemoryWait { bytes, reserving: Some(Box::pin(reserving)), reservation: None }));
        }
    }

    fn track(&mut self, data: &[u8]) {
        self.message.follow(data);
        let needs = self.needs();
        if needs == 0 {
            self.memory_wait = None;
        } else if !self.message.is_between() && self.message.length > SHORT_BYTES {
            self.wait_for(needs);
        }
        if let Some(reservation) = self.memory_wait.as_mut().and_then(|memory_wait| memory_wait.reservation.as_mut()) {
            reservation.progressed();
        }
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        loop {
            if let Some(memory_wait) = &mut this.memory_wait {
                ready!(memory_wait.poll(context))?;
            }
            match Pin::new(&mut this.body).poll_frame(context) {
                Poll::Ready(frame) => {
                    if let Some(Ok(frame)) = &frame
                        && let Some(data) = frame.data_ref()
                    {
                        this.track(data);
                    }
                    return Poll::Ready(frame);
                }
                Poll::Pending => {
                    let needs = this.needs();
                    if needs == 0 || this.memory_wait.as_ref().is_some_and(|memory_wait| memory_wait.bytes >= needs) {
                        return Poll::Pending;
                    }
                    this.wait_for(needs);
                }
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}

// === impl MemoryWait ===

impl MemoryWait {
    /// Ready when memory is reserved, or with an error when the reservation was revoked.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Status>> {
        if let Some(reserving) = &mut self.reserving {
            self.reservation = Some(ready!(reserving.as_mut().poll(context))?);
            self.reserving = None;
        }
        match self.reservation.as_mut().map(|reservation| reservation.poll_revoked(context)) {
            Some(Poll::Ready(())) => Poll::Ready(Err(status(Failure::TooManyRequests))),
            _ => Poll::Ready(Ok(())),
        }
    }
}

// === impl RawBody ===

impl Body for RawBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let broken = |error: h2::Error| Status::internal(format!("the request ended early: {error}"));
        let body = &mut self.get_mut().0;
        match ready!(body.poll_data(context)) {
            Some(Ok(data)) => {
                // Fails only if the stream has ended, which the next poll reports.
                let _ = body.flow_control().release_capacity(data.len());
                Poll::Ready(Some(Ok(Frame::data(data))))
            }
            Some(Err(error)) => Poll::Ready(Some(Err(broken(error)))),
            None => {
                let trailers = ready!(body.poll_trailers(context)).map_err(broken)?;
                Poll::Ready(trailers.map(|trailers| Ok(Frame::trailers(trailers))))
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }
}
