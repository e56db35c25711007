//! Encodes and decodes gRPC messages and errors.

use std::fmt::Display;

use bytes::{BufMut, Bytes, BytesMut};
use tonic::{Code, Status};

use crate::core::Failure;

/// Length of the prefix of each message: one byte for compression, four for the length.
pub(super) const PREFIX: usize = 5;

/// Joins both parts into one message with its prefix.
pub(super) fn framed(parts: [&[u8]; 2]) -> Bytes {
    let len = parts[0].len() + parts[1].len();
    let mut framed = BytesMut::with_capacity(PREFIX + len);
    framed.put_u8(0);
    framed.put_u32(len as u32);
    parts.into_iter().for_each(|part| framed.put_slice(part));
    framed.freeze()
}

pub(super) fn too_long(length: impl Display, limit: impl Display) -> Status {
    Status::resource_exhausted(format!("grpc: received message larger than max ({length} vs. {limit})"))
}

pub(super) fn status(failure: Failure) -> Status {
    Status::new(Code::from_i32(failure.code() as i32), failure.to_string())
}

pub(super) fn decode<M: prost::Message + Default>(raw: &Bytes) -> Result<M, Status> {
    M::decode(raw.clone()).map_err(|error| Status::internal(format!("grpc: error unmarshalling request: {error}")))
}
