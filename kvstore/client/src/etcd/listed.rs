//! Ends a connection to an address that the address file no longer lists.
//!
//! Members that have not heard of a restore go on as a second store, and would keep their clients.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use futures_util::{
    FutureExt,
    future::{BoxFuture, Fuse, FusedFuture},
};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::stream::Stream;
use crate::{Address, EtcdConfig};

/// The time between two looks at the file.
const EVERY: Duration = Duration::from_secs(1);

/// A stream that cannot be read once its address is not listed.
pub(super) struct Listed {
    stream: Stream,
    /// `None` without an address file.
    unlisted: Option<Fuse<BoxFuture<'static, ()>>>,
}

// === impl Listed ===

impl Listed {
    pub(super) fn new(stream: Stream, address: &Address, config: &EtcdConfig) -> Self {
        let ip = match address {
            Address::Tcp { authority, .. } => authority.parse().ok().map(|address: SocketAddr| address.ip()),
            Address::Unix(_) => None,
        };
        let ip = ip.filter(|_| config.address_file.is_some());
        Self { stream, unlisted: ip.map(|ip| until_unlisted(config.clone(), ip).boxed().fuse()) }
    }
}

/// A file that is missing or damaged names no better address.
async fn until_unlisted(config: EtcdConfig, ip: IpAddr) {
    while config.current_ips().ok().flatten().is_none_or(|listed| listed.contains(&ip)) {
        runtime::sleep(EVERY).await;
    }
}

impl AsyncRead for Listed {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Self { stream, unlisted } = self.get_mut();
        if unlisted.as_mut().is_some_and(|unlisted| unlisted.is_terminated() || unlisted.poll_unpin(cx).is_ready()) {
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::ConnectionAborted, "the store has moved")));
        }
        Pin::new(stream).poll_read(cx, into)
    }
}

impl AsyncWrite for Listed {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().stream).poll_write_vectored(cx, pieces)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(cx)
    }
}
