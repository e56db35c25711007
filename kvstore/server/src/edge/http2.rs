//! Serves HTTP/2 connections. Incoming frames are corrected where h2 is stricter than etcd, receive windows stay small
//! until an authorized client sends a long request, and silent clients are pinged.
//!
//! ```text
//!  socket ──FrameFilter──> h2 ──one task per request──> exchange ──reply──> h2 ──> socket
//!              └ Activity ─> Keepalive (pings silent clients, then closes the connection)
//! ```

mod activity;
mod authority;
mod exchange;
mod frame_filter;
mod keepalive;
mod reply;

use std::{
    future::poll_fn,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::Poll,
};

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite};

use super::{
    ClientContext, admission::ActivityMarker, buffered_socket::BufferedSocket, http2_connection::Http2Connection,
};
use activity::Activity;
use frame_filter::FrameFilter;
use keepalive::Keepalive;

/// Open requests per connection. etcd has no limit; clients wait when this one is reached.
const MAX_STREAMS: u32 = 100_000;
/// Receive windows: small ones for a stream and a connection at first, and the wide one after a client was authorized
/// to send a long request.
const STREAM_WINDOW: u32 = 64 << 10;
const CONNECTION_WINDOW: u32 = 256 << 10;
const WIDE_WINDOW: u32 = 1 << 20;
const MAX_HEADER_BYTES: u32 = 16 << 10;
/// Unsent response data per stream.
const SEND_BUFFER_BYTES: usize = 256 << 10;

/// Why we ended a connection.
pub(super) enum CloseReason {
    Broken(h2::Error),
    /// The client did not answer a keepalive ping.
    Silent,
    /// The client pings too often.
    Pings,
}

/// Serves one connection until it ends or is dropped.
pub(super) async fn serve<S>(
    socket: S,
    client: ClientContext,
    activity_marker: ActivityMarker,
) -> Result<(), CloseReason>
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let clients = &client.shared.clients;
    let activity = Arc::new(Activity::new(clients.keepalive_min_time));
    let (every, within) = (clients.keepalive_interval, clients.keepalive_timeout);
    let socket = BufferedSocket::new(FrameFilter::new(socket, activity.clone()));
    let mut builder = h2::server::Builder::new();
    builder
        .max_concurrent_streams(MAX_STREAMS)
        .initial_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_header_list_size(MAX_HEADER_BYTES)
        .max_send_buffer_size(SEND_BUFFER_BYTES);
    let mut http2 = builder.handshake::<_, Bytes>(socket).await.map_err(CloseReason::Broken)?;
    let mut keepalive = Keepalive::new(every, within, http2.ping_pong(), activity.clone());
    let connection = Arc::new(Http2Connection { client, wide: AtomicBool::new(false) });
    let (mut is_wide, mut is_over) = (false, false);
    loop {
        let next = poll_fn(|context| {
            if is_over {
                return http2.poll_closed(context).map(|_| Err(CloseReason::Pings));
            }
            if keepalive.poll(context).is_ready() {
                return Poll::Ready(Err(CloseReason::Silent));
            }
            if !is_wide && connection.wide.load(Ordering::Relaxed) {
                http2.set_target_window_size(WIDE_WINDOW);
                // Fails while the client has not acknowledged the first settings; then it is retried with the next
                // poll.
                is_wide = http2.set_initial_window_size(WIDE_WINDOW).is_ok();
            }
            let next = http2.poll_accept(context);
            if activity.has_too_many() {
                is_over = true;
                http2.abrupt_shutdown(h2::Reason::ENHANCE_YOUR_CALM);
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            next.map(Ok)
        });
        match next.await? {
            Some(Ok((request, respond))) => {
                activity_marker.mark();
                exchange::begin(&connection, request, respond);
            }
            Some(Err(error)) => return Err(CloseReason::Broken(error)),
            None => return Ok(()),
        }
    }
}
