//! An HTTP server that limits the number of connections and the time each may be idle.
//!
//! ```text
//!   accepted ──> a seat ──> request within 10 s ──> answer ──> the next request within 10 s, or the end
//!       no seat is free: the connection that has been idle longest is closed
//! ```
//! So idle clients cannot keep others out, and idle connections never use up the process's open files.

mod connections;

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::Router;
use axum::serve::{Listener, ListenerExt};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, Sleep};
use tokio_util::sync::WaitForCancellationFutureOwned;

use self::connections::{Seat, Seats};
use crate::Tasks;

/// Time limit for each request, and for the pause after an answer. Network timeouts use the real clock, which tests do
/// not scale.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Serves the pages until the tasks stop. Handlers can extract the client's address with `ConnectInfo<SocketAddr>`.
pub fn serve_pages(tasks: &Tasks, name: &'static str, listener: TcpListener, pages: Router) {
    tasks.spawn(name, serve_http(name, listener, pages));
}

/// As [`serve_pages`], until the future is dropped.
pub async fn serve_http(name: &'static str, listener: TcpListener, pages: Router) {
    serve_within(name, listener, pages, TIMEOUT).await;
}

async fn serve_within(name: &'static str, listener: TcpListener, pages: Router, timeout: Duration) {
    let callers = Callers { listener, seats: Arc::default(), timeout };
    // axum provides the client's address only for its own listener types; `tap_io` wraps ours in one.
    let pages = pages.into_make_service_with_connect_info::<SocketAddr>();
    if let Err(error) = axum::serve(callers.tap_io(|_| ()), pages).await {
        tracing::error!(%error, server = name, "the HTTP server ended");
    }
}

struct Callers {
    listener: TcpListener,
    seats: Arc<Seats>,
    timeout: Duration,
}

/// A connection. Dropping it frees the seat.
struct Caller {
    stream: TcpStream,
    seat: Arc<Seat>,
    seats: Arc<Seats>,
    leave: Pin<Box<WaitForCancellationFutureOwned>>,
    end: Pin<Box<Sleep>>,
    timeout: Duration,
}

// === impl Callers ===

impl Listener for Callers {
    type Io = Caller;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (Caller, SocketAddr) {
        let (stream, peer) = Listener::accept(&mut self.listener).await;
        let seat = self.seats.take();
        let leave = Box::pin(seat.leave.clone().cancelled_owned());
        let end = Box::pin(tokio::time::sleep(self.timeout));
        (Caller { stream, seat, seats: Arc::clone(&self.seats), leave, end, timeout: self.timeout }, peer)
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

// === impl Caller ===

impl Caller {
    /// Returns an error when the time limit has passed, or when another connection needs the seat.
    fn check(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        let over = self.leave.as_mut().poll(context).is_ready() || self.end.as_mut().poll(context).is_ready();
        if over { Err(io::ErrorKind::TimedOut.into()) } else { Ok(()) }
    }

    fn wrote(&mut self, written: &Poll<io::Result<usize>>) {
        if matches!(written, Poll::Ready(Ok(1..))) {
            self.seats.note(&self.seat);
            let end = Instant::now() + self.timeout;
            self.end.as_mut().reset(end);
        }
    }
}

impl Drop for Caller {
    fn drop(&mut self) {
        self.seats.give_back(&self.seat);
    }
}

impl AsyncRead for Caller {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.check(context)?;
        let before = buf.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(context, buf);
        if buf.filled().len() > before {
            // Reading marks the connection as active but does not extend its deadline, so a request sent byte by byte
            // still times out.
            self.seats.note(&self.seat);
        }
        read
    }
}

impl AsyncWrite for Caller {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.check(context)?;
        let written = Pin::new(&mut self.stream).poll_write(context, buf);
        self.wrote(&written);
        written
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check(context)?;
        let written = Pin::new(&mut self.stream).poll_write_vectored(context, bufs);
        self.wrote(&written);
        written
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

#[cfg(test)]
mod tests;
