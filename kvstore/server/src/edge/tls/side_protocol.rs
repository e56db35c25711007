//! A second protocol on the TLS ports, which clients choose by its ALPN name: one line of request, and one answer.
//!
//! Its clients need no certificate, and never reach the store. The whole exchange counts as a handshake, so the same
//! deadline and the same limit of unfinished connections hold for it.

use std::{fmt::Debug, sync::Arc};

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio_rustls::server::TlsStream;

use crate::edge::socket::BoxedSocket;

/// A longer request is cut off.
const MAX_REQUEST: u64 = 16 << 10;

/// Answers requests that are not for the store.
pub trait SideProtocol: Debug + Send + Sync {
    /// Its name in ALPN.
    fn name(&self) -> &'static [u8];

    /// Answers a request. `client` is the verified certificate in DER, if one was shown. It may block.
    fn answer(&self, request: &[u8], client: Option<&[u8]>) -> Vec<u8>;
}

pub(super) async fn serve(protocol: Arc<dyn SideProtocol>, mut stream: TlsStream<BoxedSocket>) {
    let client = stream.get_ref().1.peer_certificates().and_then(<[_]>::first).map(|leaf| leaf.to_vec());
    let mut request = Vec::new();
    if BufReader::new((&mut stream).take(MAX_REQUEST)).read_until(b'\n', &mut request).await.is_err() {
        return;
    }
    let answered = tokio::task::spawn_blocking(move || protocol.answer(&request, client.as_deref())).await;
    // A client that has left needs no answer.
    if let Ok(answer) = answered
        && stream.write_all(&answer).await.is_ok()
    {
        stream.shutdown().await.ok();
    }
}
