//! Saves about 10 kB of memory per watch; an agent of a large mesh has thousands of them.
//!
//! The client sends one message to open a watch and then only reads. The library keeps buffers to send more for as long as the
//! watch is open; here they are freed after the first message.
//!
//! The request stream must still end together with the answer: the transport ends a stream at the server only when both halves
//! are closed, so a watch that is dropped here would otherwise go on at the server.

use std::{
    convert::Infallible,
    future::Future,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http::{Request, Response};
use http_body::{Frame, SizeHint};
use tokio::sync::oneshot;
use tonic::{Status, body::Body, transport::Channel};
use tower::{BoxError, util::BoxCloneSyncService};
use tower_service::Service;

const WATCH: &str = "/etcdserverpb.Watch/Watch";

/// A channel that opens watches in this way.
#[derive(Clone)]
pub(super) struct LowMemoryWatch(Channel);

/// The body of a request with one message. It ends only when the answer is dropped, because some servers end a watch when the
/// request ends.
struct AskedOnce {
    first: Option<Body>,
    /// Ends when nobody holds the answer any more.
    answer: Option<oneshot::Receiver<Infallible>>,
}

/// The answer to it.
struct Answer {
    body: Body,
    _held: oneshot::Sender<Infallible>,
}

// === impl LowMemoryWatch ===

impl LowMemoryWatch {
    pub(super) fn channel(channel: Channel) -> etcd_client::Channel {
        etcd_client::Channel::Custom(BoxCloneSyncService::new(Self(channel)))
    }
}

impl Service<Request<Body>> for LowMemoryWatch {
    type Response = Response<Body>;
    type Error = BoxError;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, BoxError>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), BoxError>> {
        self.0.poll_ready(cx).map_err(Into::into)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        if request.uri().path() != WATCH {
            let answer = self.0.call(request);
            return Box::pin(async move { Ok(answer.await?) });
        }
        let (held, answer) = oneshot::channel();
        let request = request.map(|body| Body::new(AskedOnce { first: Some(body), answer: Some(answer) }));
        let answer = self.0.call(request);
        Box::pin(async move { Ok(answer.await?.map(|body| Body::new(Answer { body, _held: held }))) })
    }
}

// === impl AskedOnce ===

impl http_body::Body for AskedOnce {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if let Some(body) = &mut self.first {
            let frame = ready!(Pin::new(body).poll_frame(cx));
            self.first = None;
            return Poll::Ready(frame);
        }
        if let Some(answer) = &mut self.answer {
            // Nothing is ever sent: it is ready when the sender is gone.
            let _ = ready!(Pin::new(answer).poll(cx));
            self.answer = None;
        }
        Poll::Ready(None)
    }
}

// === impl Answer ===

impl http_body::Body for Answer {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use http_body::Body as _;

    use super::*;

    #[test]
    fn behind_the_first_message_comes_nothing_and_the_end_with_that_of_the_answer() {
        let (held, answer) = oneshot::channel();
        let mut body = AskedOnce { first: Some(Body::new("watch".to_owned())), answer: Some(answer) };
        let mut poll = || Pin::new(&mut body).poll_frame(&mut Context::from_waker(Waker::noop()));
        let Poll::Ready(Some(Ok(frame))) = poll() else { panic!("the message is there") };
        assert_eq!(frame.into_data().unwrap(), "watch");
        assert!(poll().is_pending() && poll().is_pending());
        drop(held);
        assert!(matches!(poll(), Poll::Ready(None)) && matches!(poll(), Poll::Ready(None)));
        assert!(body.first.is_none(), "what it came from is gone");
    }
}
