//! Serves a connection until it ends or the server stops.

use std::{convert::Infallible, time::Duration};

use hyper::{server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};

use super::{
    ClientContext,
    admission::{ConnectionPermit, PeekedSocket},
    buffered_socket::BufferedSocket,
    http2,
    listener::IncomingConnection,
    pages,
    socket::BoxedSocket,
};

/// A client must send the head of a request within this time.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// Buffer for an incomplete request head, and for a body that is not read yet.
const HTTP1_BUFFER_BYTES: usize = 32 << 10;

/// Serves one connection until it ends or is dropped.
pub(super) async fn serve(incoming: IncomingConnection, permit: ConnectionPermit, client: ClientContext) {
    let shared = client.shared.clone();
    let Some((socket, peer)) = shared.admission.handshake(incoming, &permit).await else { return };
    let client = ClientContext { peer, ..client };
    let serving = async {
        if socket.is_http2() {
            match http2::serve(socket, client, permit.activity_marker()).await {
                Ok(()) => {}
                Err(http2::CloseReason::Broken(error)) => shared.admission.ended(&error),
                Err(http2::CloseReason::Silent) => shared.admission.closed("slow"),
                Err(http2::CloseReason::Pings) => shared.admission.closed("too-many-pings"),
            }
        } else if let Err(error) = http1(socket, client, &permit).await {
            shared.admission.ended(&error);
        }
    };
    tokio::select! {
        () = serving => {}
        () = permit.evicted() => {}
    }
}

/// Serves pages and the JSON gateway over HTTP/1.1. gRPC needs HTTP/2, as in etcd: a browser can be made to send
/// HTTP/1.1 to any address.
async fn http1(
    socket: PeekedSocket<BoxedSocket>,
    client: ClientContext,
    permit: &ConnectionPermit,
) -> Result<(), hyper::Error> {
    let activity_marker = permit.activity_marker();
    let service = service_fn(move |request| {
        activity_marker.mark();
        let client = client.clone();
        async move { Ok::<_, Infallible>(pages::answer(&client, request).await) }
    });
    http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .max_buf_size(HTTP1_BUFFER_BYTES)
        .serve_connection(TokioIo::new(BufferedSocket::new(socket)), service)
        .await
}
