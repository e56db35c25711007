//! The network side of the server. gRPC over HTTP/2, and etcd's JSON gateway, health and metrics pages over any HTTP
//! version, on the same ports.
//!
//! It holds no data: a request is decoded, passed to the store, and the response is sent as it comes.

mod admission;
mod auth;
mod buffered_socket;
mod client_context;
mod client_options;
mod cluster;
mod codec;
mod concurrency;
mod connection;
mod counted_body;
mod fast_path;
mod full_body;
mod gateway;
mod grpc;
mod grpc_encoding;
mod health;
mod http2;
mod http2_connection;
mod http_response;
mod lease;
mod listener;
mod maintenance;
mod outbox;
mod pages;
mod peer;
mod probes;
mod range_stream;
mod reflection;
mod request_body;
mod request_memory;
mod socket;
mod tls;
mod unary;
mod watch;
mod watch_messages;
mod workers;

#[cfg(test)]
mod fuzz;

pub(crate) use admission::Admission;
pub(crate) use client_context::ClientContext;
pub use client_options::ClientOptions;
pub use listener::ListenError;
pub(crate) use listener::{Accepted, Listener};
pub(crate) use outbox::{Framer, Outbox};
pub(crate) use peer::Peer;
pub(crate) use request_memory::RequestMemory;
pub(crate) use socket::BoxedSocket;
pub(crate) use tls::{REASONS as HANDSHAKE_FAILURES, Tls, generate};
pub use tls::{SideProtocol, TlsConfig, TlsError, TlsVersion};
pub(crate) use workers::Workers;
