//! Handles unary calls and watch responses without tonic's general codec. In profiles of Range, Put and Txn half of a
//! call's cost was moving tonic's stream state, which a single message does not need. For a watch with many readers a
//! third of the cost was copying data that they share. Compressed requests still use tonic.
//!
//! Source: gRPC over HTTP/2 (grpc/doc/PROTOCOL-HTTP2.md). A message has a prefix of one byte for compression and four
//! for its length; the status is in the trailers.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use http::{HeaderMap, HeaderValue, Request, Response, header::CONTENT_TYPE};
use http_body::{Body as _, Frame, SizeHint};
use http_body_util::BodyExt;
use tonic::Status;

use super::{
    grpc_encoding::{PREFIX, framed, too_long},
    request_body::RequestBody,
    watch_messages::Messages,
};

/// Responses up to this size are copied behind their prefix, so that they are sent as one piece.
const COPIED: usize = 16 << 10;

/// A response body: a single message with its status, a watch stream, or a body made by tonic.
pub(super) enum Body {
    Answer { prefix: Bytes, message: Bytes, done: bool },
    Watch { messages: Messages, done: bool },
    Other(tonic::body::Body),
}

/// Whether the request is uncompressed.
pub(super) fn is_plain(request: &Request<RequestBody>) -> bool {
    request.headers().get("grpc-encoding").is_none_or(|encoding| encoding == "identity")
}

/// The response to a unary call.
pub(super) fn answer(answered: Result<Bytes, Status>) -> Response<Body> {
    match answered {
        Ok(message) => response(Body::answer(message)),
        Err(status) => status.into_http().map(Body::Other),
    }
}

/// The response to a watch stream, whose messages have their prefix already.
pub(super) fn watch(messages: Messages) -> Response<Body> {
    response(Body::Watch { messages, done: false })
}

fn response(body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    response
}

/// Reads the message of a unary call.
pub(super) async fn read(body: &mut RequestBody, limit: usize) -> Result<Bytes, Status> {
    let mut whole: Option<Bytes> = None;
    while !body.is_end_stream()
        && let Some(frame) = body.frame().await
    {
        let Ok(part) = frame?.into_data() else { continue };
        let joined = match whole.take() {
            None => part,
            Some(begun) => {
                let mut joined = BytesMut::from(begun);
                joined.put(part);
                joined.freeze()
            }
        };
        if let Some(length) = length(&joined) {
            if length > limit {
                return Err(too_long(length, limit));
            }
            if joined.len() > PREFIX + length {
                return Err(Status::internal("a unary call has one message, and more came"));
            }
        }
        whole = Some(joined);
    }
    let mut whole = whole.unwrap_or_default();
    match length(&whole) {
        Some(length) if whole.len() == PREFIX + length && whole[0] == 0 => {
            whole.advance(PREFIX);
            Ok(whole)
        }
        Some(_) if whole[0] != 0 => Err(Status::internal("the message is compressed, and no grpc-encoding says how")),
        _ => Err(Status::internal("the request ended before its message did")),
    }
}

fn length(begun: &[u8]) -> Option<usize> {
    let length = begun.get(1..PREFIX)?;
    Some(u32::from_be_bytes([length[0], length[1], length[2], length[3]]) as usize)
}

// === impl Body ===

impl Body {
    fn answer(message: Bytes) -> Self {
        if message.len() <= COPIED {
            return Self::Answer { prefix: framed([&message, &[]]), message: Bytes::new(), done: false };
        }
        let mut prefix = BytesMut::with_capacity(PREFIX);
        prefix.put_u8(0);
        prefix.put_u32(message.len() as u32);
        Self::Answer { prefix: prefix.freeze(), message, done: false }
    }
}

/// Trailers with the error, or else with the status OK; returned once.
fn trailers(done: &mut bool, error: Option<Status>) -> Option<Result<Frame<Bytes>, Status>> {
    if std::mem::replace(done, true) {
        return None;
    }
    let mut trailers = HeaderMap::with_capacity(1);
    trailers.insert("grpc-status", HeaderValue::from_static("0"));
    Some(error.map_or(Ok(()), |error| error.add_header(&mut trailers)).map(|()| Frame::trailers(trailers)))
}

impl http_body::Body for Body {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        match self.get_mut() {
            Self::Other(body) => Pin::new(body).poll_frame(context),
            Self::Watch { messages, done } => messages.poll_together(context).map(|some| match some {
                Some(framed) => Some(Ok(Frame::data(framed))),
                None => trailers(done, messages.take_error()),
            }),
            Self::Answer { prefix, message, done } => Poll::Ready(if !prefix.is_empty() {
                Some(Ok(Frame::data(std::mem::take(prefix))))
            } else if !message.is_empty() {
                Some(Ok(Frame::data(std::mem::take(message))))
            } else {
                trailers(done, None)
            }),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Other(body) => body.is_end_stream(),
            Self::Answer { done, .. } | Self::Watch { done, .. } => *done,
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Other(body) => body.size_hint(),
            Self::Answer { .. } | Self::Watch { .. } => SizeHint::default(),
        }
    }
}
