//! Reads the whole body of a request that is not a stream.

use std::fmt::Display;

use bytes::{Bytes, BytesMut};
use http::HeaderValue;
use http_body::Body;
use http_body_util::BodyExt;
use tonic::Status;

use super::{
    ClientContext,
    client_context::ask_and_audit,
    grpc_encoding::{status, too_long},
    request_body::{REQUEST_BYTES, SHORT_BYTES},
};
use crate::core::{Failure, Request as Ask, auth::Privilege};

/// Reserves memory for it like any incomplete request. A long body is accepted only from authorized callers.
///
/// # Errors
/// When the body is too long or incomplete, or there is no memory for it.
pub(super) async fn read<B>(
    client: &ClientContext,
    token: Option<&HeaderValue>,
    mut body: B,
    limit: usize,
) -> Result<Bytes, Status>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: Display,
{
    let unfinished = &client.shared.request_memory;
    let mut has = REQUEST_BYTES + SHORT_BYTES;
    let mut reservation = unfinished.reserve(has).await.map_err(status)?;
    let (mut whole, mut refused) = (BytesMut::new(), None);
    loop {
        let frame = tokio::select! {
            frame = body.frame() => frame,
            () = reservation.revoked() => return Err(status(Failure::TooManyRequests)),
        };
        let Some(frame) = frame else { return refused.map_or_else(|| Ok(whole.freeze()), Err) };
        let frame = frame.map_err(|error| Status::internal(format!("the request ended early: {error}")))?;
        // An HTTP/1.1 client reads the response only after it sent everything, so the rest is read and discarded.
        let (Ok(data), None) = (frame.into_data(), &refused) else { continue };
        let length = whole.len() + data.len();
        if length > limit {
            refused = Some(too_long(length, limit));
        } else if length > SHORT_BYTES && has < limit {
            let need = Ask::Header(Privilege::User);
            let permitted = ask_and_audit(client, client.caller(token), || "a long request".to_owned(), need).await;
            refused = permitted.err();
            if refused.is_none() {
                // The old reservation is freed first: two requests that both hold memory and want more would block each
                // other.
                drop(reservation);
                has = limit;
                reservation = unfinished.reserve(has).await.map_err(status)?;
            }
        }
        if refused.is_some() {
            whole = BytesMut::new();
            continue;
        }
        reservation.progressed();
        whole.extend_from_slice(&data);
    }
}
