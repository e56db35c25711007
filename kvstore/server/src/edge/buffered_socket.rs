//! A socket that buffers small writes. h2 writes each message of a few hundred bytes by itself if the socket supports
//! vectored writes, which costs a system call per watch event and small response. If it does not, h2 gathers messages;
//! what it then still writes in two parts is joined here.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
};

use tokio::io::{AsyncRead, AsyncWrite, BufWriter, ReadBuf};

/// A frame header and its message are joined up to this size; larger messages are written directly.
const JOINED_BYTES: usize = 4 << 10;

pub(super) struct BufferedSocket<S>(BufWriter<S>);

// === impl BufferedSocket ===

impl<S: AsyncWrite> BufferedSocket<S> {
    pub(super) fn new(socket: S) -> Self {
        Self(BufWriter::with_capacity(JOINED_BYTES, socket))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for BufferedSocket<S> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().0).poll_read(context, into)
    }
}

/// Does not support vectored writes, which is the trait's default.
impl<S: AsyncWrite + Unpin> AsyncWrite for BufferedSocket<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().0).poll_write(context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().0).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().0).poll_shutdown(context)
    }
}
