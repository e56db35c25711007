//! The responses of a stream as JSON lines: `{"result":...}`, and `{"error":...}` if it ends with an error.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::{Buf, Bytes, BytesMut};
use http_body::Frame;
use serde_json::json;
use tonic::{Code, Status, body::Body};

use super::{schema::Message, write::write};
use crate::{edge::grpc_encoding::PREFIX, metrics::Call};

pub(super) struct JsonLines {
    answers: Body,
    output: &'static Message,
    /// Bytes of an incomplete message.
    begun: BytesMut,
    call: Option<Call>,
    is_over: bool,
}

/// `google.rpc.Status`, whose code is a number.
pub(super) fn status(status: &Status) -> String {
    let message = Some(status.message()).filter(|message| !message.is_empty());
    match message {
        Some(message) => json!({ "code": status.code() as i32, "message": message }),
        None => json!({ "code": status.code() as i32 }),
    }
    .to_string()
}

pub(super) fn error(of: &Status) -> String {
    format!("{{\"error\":{}}}\n", status(of))
}

// === impl JsonLines ===

impl JsonLines {
    pub(super) fn new(answers: Body, output: &'static Message, call: Option<Call>) -> Self {
        Self { answers, output, begun: BytesMut::new(), call, is_over: false }
    }

    /// Converts all complete messages to lines.
    fn take(&mut self) -> Result<String, Status> {
        let mut lines = String::new();
        while let Some([_, length @ ..]) = self.begun.first_chunk::<PREFIX>() {
            let length = u32::from_be_bytes(*length) as usize;
            if self.begun.len() < PREFIX + length {
                break;
            }
            self.begun.advance(PREFIX);
            let answer = self.begun.split_to(length);
            lines.push_str("{\"result\":");
            write(self.output, &answer, &mut lines).ok_or_else(|| Status::internal("an answer is no message"))?;
            lines.push_str("}\n");
        }
        Ok(lines)
    }

    /// Ends the stream. Returns a last line if there was an error.
    fn end(&mut self, status: &Status) -> Option<Result<Frame<Bytes>, Status>> {
        self.is_over = true;
        if let Some(mut call) = self.call.take() {
            call.answered(status.code());
        }
        (status.code() != Code::Ok).then(|| Ok(Frame::data(error(status).into())))
    }
}

impl http_body::Body for JsonLines {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        while !this.is_over {
            let frame = match ready!(Pin::new(&mut this.answers).poll_frame(context)) {
                Some(Ok(frame)) => frame,
                Some(Err(status)) => return Poll::Ready(this.end(&status)),
                None => return Poll::Ready(this.end(&Status::ok(""))),
            };
            match frame.into_data() {
                Ok(data) => {
                    this.begun.extend_from_slice(&data);
                    match this.take() {
                        Ok(lines) if lines.is_empty() => {}
                        Ok(lines) => return Poll::Ready(Some(Ok(Frame::data(lines.into())))),
                        Err(status) => return Poll::Ready(this.end(&status)),
                    }
                }
                Err(frame) => {
                    let status = frame.trailers_ref().and_then(Status::from_header_map);
                    return Poll::Ready(this.end(&status.unwrap_or_else(|| Status::ok(""))));
                }
            }
        }
        Poll::Ready(None)
    }
}
