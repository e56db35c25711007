//! A client's socket: TCP, TLS or Unix.

use std::pin::Pin;

use tokio::io::{AsyncRead, AsyncWrite};

pub(crate) trait Socket: AsyncRead + AsyncWrite + Send {}
impl<T: AsyncRead + AsyncWrite + Send> Socket for T {}

pub(crate) type BoxedSocket = Pin<Box<dyn Socket>>;
