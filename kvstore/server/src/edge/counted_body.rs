//! Response bodies that count their call in the metrics when it ends.

use std::{
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use http::Response;
use http_body::{Frame, SizeHint};
use tonic::{Code, Status};

use super::fast_path;
use crate::metrics::Call;

/// A response body, and the call to count when a stream ends.
pub(super) struct CountedBody {
    body: fast_path::Body,
    _call: Option<Call>,
}

/// A unary call is counted when its response starts, and a stream when its body ends, however it ends.
pub(super) fn counted(response: Response<fast_path::Body>, call: Option<Call>) -> Response<CountedBody> {
    let Some(mut call) = call else { return response.map(|body| CountedBody { body, _call: None }) };
    let code = response.headers().get("grpc-status").map_or(Code::Ok, |code| Code::from_bytes(code.as_bytes()));
    call.answered(code);
    let stream = !call.is_unary() && code == Code::Ok;
    let call = stream.then_some(call);
    response.map(|body| CountedBody { body, _call: call })
}

// === impl CountedBody ===

impl CountedBody {
    /// Whether the response is a stream that can last as long as the client wants.
    pub(super) fn is_stream(&self) -> bool {
        !matches!(self.body, fast_path::Body::Answer { .. }) && !http_body::Body::is_end_stream(&self.body)
    }
}

impl http_body::Body for CountedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Pin::new(&mut self.get_mut().body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
