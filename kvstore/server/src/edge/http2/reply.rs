//! Sends a response. Waits for the client before more of the response is produced.

use std::{future::poll_fn, pin::Pin, task::Poll, time::Duration};

use bytes::Bytes;
use h2::{Reason, SendStream, server::SendResponse};
use http::Response;
use http_body::{Body, Frame};

/// Send window requested at once.
const PIECE_BYTES: usize = 16 << 10;
/// Larger data is given to h2 in parts of this size. Other large answers wait for its memory, so the client loses it if it
/// takes longer than this for a part.
const LARGE: (usize, Duration) = (1 << 20, Duration::from_secs(30));

/// How much data is given to h2, which buffers it until the client's window allows more.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SendMode {
    /// Everything available, as soon as the client accepts any data: avoids a wakeup per piece.
    Whole,
    /// The same for the one message of a call, unless that is large.
    Answer,
    /// Only as much as the client accepts now, so that the rest stays in memory that is accounted for.
    AsTaken,
}

/// # Errors
/// When the client resets the request or disconnects.
pub(super) async fn send<B>(
    response: Response<B>,
    respond: &mut SendResponse<Bytes>,
    mode: SendMode,
) -> Result<(), h2::Error>
where
    B: Body<Data = Bytes> + Unpin,
{
    let (head, mut body) = response.into_parts();
    let head = Response::from_parts(head, ());
    if body.is_end_stream() {
        respond.send_response(head, true)?;
        return Ok(());
    }
    let mut stream = respond.send_response(head, false)?;
    while let Some(frame) = next(&mut body, &mut stream).await? {
        match frame.map(Frame::into_data) {
            Ok(Ok(data)) if mode == SendMode::Answer && data.len() > LARGE.0 => {
                Box::pin(send_large(&mut stream, data, mode)).await?
            }
            Ok(Ok(data)) => send_data(&mut stream, data, mode).await?,
            Ok(Err(frame)) => {
                if let Ok(trailers) = frame.into_trailers() {
                    return stream.send_trailers(trailers);
                }
            }
            // The body failed, and has no status to send.
            Err(_) => {
                stream.send_reset(Reason::INTERNAL_ERROR);
                return Ok(());
            }
        }
    }
    stream.send_data(Bytes::new(), true)
}

type Next<B> = Option<Result<Frame<Bytes>, <B as Body>::Error>>;

async fn next<B>(body: &mut B, stream: &mut SendStream<Bytes>) -> Result<Next<B>, h2::Error>
where
    B: Body<Data = Bytes> + Unpin,
{
    poll_fn(|context| match Pin::new(&mut *body).poll_frame(context) {
        Poll::Ready(frame) => Poll::Ready(Ok(frame)),
        Poll::Pending => reset_error(stream.poll_reset(context)),
    })
    .await
}

async fn send_large(stream: &mut SendStream<Bytes>, mut data: Bytes, mode: SendMode) -> Result<(), h2::Error> {
    while !data.is_empty() {
        let part = data.split_to(LARGE.0.min(data.len()));
        let Ok(sent) = tokio::time::timeout(LARGE.1, send_data(stream, part, mode)).await else {
            stream.send_reset(Reason::ENHANCE_YOUR_CALM);
            return Err(Reason::ENHANCE_YOUR_CALM.into());
        };
        sent?;
    }
    Ok(())
}

async fn send_data(stream: &mut SendStream<Bytes>, mut data: Bytes, mode: SendMode) -> Result<(), h2::Error> {
    while !data.is_empty() {
        // Window that is assigned to one stream is not available to others, so a waiting stream requests little.
        stream.reserve_capacity(if mode != SendMode::AsTaken { 1 } else { data.len().min(PIECE_BYTES) });
        while stream.capacity() == 0 {
            poll_fn(|context| {
                if let Poll::Ready(reset) = stream.poll_reset(context) {
                    return reset_error(Poll::Ready(reset));
                }
                stream.poll_capacity(context).map(|room| match room {
                    Some(room) => room.map(drop),
                    // The stream has ended.
                    None => Err(Reason::CANCEL.into()),
                })
            })
            .await?;
        }
        let taken = if mode != SendMode::AsTaken { data.len() } else { stream.capacity().min(data.len()) };
        let sent = data.split_to(taken);
        stream.send_data(sent, false)?;
    }
    Ok(())
}

fn reset_error<T>(reset: Poll<Result<Reason, h2::Error>>) -> Poll<Result<T, h2::Error>> {
    reset.map(|reason| Err(reason.map_or_else(|error| error, h2::Error::from)))
}
