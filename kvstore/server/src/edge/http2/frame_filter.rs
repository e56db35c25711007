//! Inspects incoming HTTP/2 frames before h2 sees them: corrects `:authority` in request headers, and records activity
//! and pings.
//!
//! Most reads contain whole frames, which are inspected in place in the caller's buffer. Only an incomplete frame that
//! must be seen as a whole is buffered here.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::{activity::Activity, authority};

/// RFC 9113, 3.4 and 4.1.
const PREFACE_BYTES: usize = 24;
const HEAD_BYTES: usize = 9;
/// The largest frame that h2 accepts.
const MAX_FRAME_BYTES: usize = 16 << 10;
/// Bytes read at once to complete a buffered frame.
const PIECE_BYTES: usize = 1 << 10;

const HEADERS: u8 = 1;
const PING: u8 = 6;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;
const PADDED: u8 = 8;
const PRIORITY: u8 = 32;

pub(super) struct FrameFilter<S> {
    socket: S,
    activity: Arc<Activity>,
    /// Bytes that pass without inspection: the rest of a frame, or the connection preface.
    passing: usize,
    /// An incomplete frame, how many bytes of it are needed, and how many were passed on.
    held: Vec<u8>,
    wanted: usize,
    given: usize,
}

fn length(head: &[u8]) -> usize {
    usize::from(head[0]) << 16 | usize::from(head[1]) << 8 | usize::from(head[2])
}

/// Bytes needed before a frame can be inspected: all of a HEADERS frame, otherwise the frame header. h2 refuses larger
/// frames anyway.
fn wanted(begun: &[u8]) -> usize {
    match begun.get(..HEAD_BYTES) {
        Some(head) if head[3] == HEADERS && length(head) <= MAX_FRAME_BYTES => HEAD_BYTES + length(head),
        _ => HEAD_BYTES,
    }
}

/// The header block of a HEADERS frame, without padding and priority.
fn block(frame: &mut [u8]) -> Option<&mut [u8]> {
    let flags = frame[4];
    let (mut begins, mut ends) = (HEAD_BYTES, frame.len());
    if flags & PADDED != 0 {
        ends = ends.checked_sub(usize::from(*frame.get(begins)?))?;
        begins += 1;
    }
    if flags & PRIORITY != 0 {
        begins += 5;
    }
    frame.get_mut(begins..ends)
}

// === impl FrameFilter ===

impl<S> FrameFilter<S> {
    pub(super) fn new(socket: S, activity: Arc<Activity>) -> Self {
        Self { socket, activity, passing: PREFACE_BYTES, held: Vec::new(), wanted: 0, given: 0 }
    }

    /// Inspects received bytes. Returns how many can be passed on.
    fn follow(&mut self, bytes: &mut [u8]) -> usize {
        let mut at = 0;
        loop {
            let passes = self.passing.min(bytes.len() - at);
            (self.passing, at) = (self.passing - passes, at + passes);
            let wanted = wanted(&bytes[at..]);
            let Some(frame) = bytes.get_mut(at..at + wanted) else { return at };
            if frame[3] == HEADERS && wanted == HEAD_BYTES + length(frame) {
                let is_whole = frame[4] & END_HEADERS != 0;
                if let Some(block) = block(frame) {
                    authority::correct(block);
                    if is_whole {
                        authority::remove_empty(block);
                    }
                }
            } else {
                if frame[3] == PING && frame[4] & ACK == 0 {
                    self.activity.pinged();
                }
                self.passing = length(frame);
            }
            at += wanted;
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for FrameFilter<S> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        loop {
            if this.wanted == 0 {
                let before = into.filled().len();
                ready!(Pin::new(&mut this.socket).poll_read(context, into))?;
                let came = &mut into.filled_mut()[before..];
                if came.is_empty() {
                    return Poll::Ready(Ok(()));
                }
                this.activity.heard();
                let passes = this.follow(came);
                if passes < came.len() {
                    this.held.extend_from_slice(&came[passes..]);
                    this.wanted = wanted(&this.held);
                    into.set_filled(before + passes);
                }
                if passes > 0 {
                    return Poll::Ready(Ok(()));
                }
            } else if this.held.len() < this.wanted {
                let mut piece = [0; PIECE_BYTES];
                let missing = (this.wanted - this.held.len()).min(PIECE_BYTES);
                let mut piece = ReadBuf::new(&mut piece[..missing]);
                ready!(Pin::new(&mut this.socket).poll_read(context, &mut piece))?;
                if piece.filled().is_empty() {
                    // The client disconnected within a frame: h2 handles that.
                    this.wanted = this.held.len();
                    continue;
                }
                this.activity.heard();
                this.held.extend_from_slice(piece.filled());
                this.wanted = wanted(&this.held);
                if this.held.len() == this.wanted {
                    let mut held = std::mem::take(&mut this.held);
                    this.follow(&mut held);
                    this.held = held;
                }
            } else {
                let rest = &this.held[this.given..];
                let gives = rest.len().min(into.remaining());
                into.put_slice(&rest[..gives]);
                this.given += gives;
                if this.given == this.held.len() {
                    // Incomplete request headers are rare, so the buffer is freed.
                    (this.held, this.wanted, this.given) = (Vec::new(), 0, 0);
                }
                return Poll::Ready(Ok(()));
            }
        }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for FrameFilter<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        if let Some(last) = this.activity.written(bytes) {
            // If the socket does not take all of it, the text is cut off, which is harmless: nothing follows it.
            return Pin::new(&mut this.socket).poll_write(context, &last).map_ok(|_| bytes.len());
        }
        Pin::new(&mut this.socket).poll_write(context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().socket).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().socket).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests;
