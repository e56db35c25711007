//! Requests that real clients make and a strict HTTP/2 server would not take.

use bytes::Bytes;
use http::Request;

use crate::{
    server::{SOON, Store},
    wire::{DATA, RESET, Wire, frame},
};

/// `:authority`, as these clients put it on the wire: etcdctl 3.4 and 3.6, and etcd's Go client 3.5.0.
const AUTHORITIES: [&str; 7] = [
    // http://127.0.0.1:24901
    "41909d29aee30c044eae05c0b86e09a7c01f",
    // /tmp/edge/cap/s.sock
    "418e6134d6c16498ac1075b085d07275",
    // unix:///tmp/edge/cap/s.sock
    "4194b6a379b8c30c269ad82c9315820eb610ba0e4ebf",
    // #initially=[http://127.0.0.1:24901]
    "419cffa35464987451ea0ffdce94d7718602275702e05c3704d3e00fff3f",
    // #initially=[127.0.0.1:24901]
    "4197ffa35464987451ea0ffd844eae05c0b86e09a7c01ffe7f",
    // #initially=[unix:///tmp/edge/cap/s.sock]
    "41a0ffa35464987451ea0ffddb51bcdc6186134d6c16498ac1075b085d07275ffe7f",
    // s.sock
    "418542e8393aff",
];
/// The entry of the table that an authority became.
const THE_SAME: &str = "be";

const END_HEADERS: u8 = 4;
const END_STREAM: u8 = 1;

fn bytes(hex: &str) -> Vec<u8> {
    (0..hex.len()).step_by(2).map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap()).collect()
}

/// POST over http to a path, this authority, and gRPC's type.
fn head(path: &str, authority: &str) -> Vec<u8> {
    let (path, kind) = (path.as_bytes(), b"application/grpc");
    let path = [[0x83, 0x86, 0x04, path.len() as u8].as_slice(), path].concat();
    [path, bytes(authority), [[0x0f, 0x10, kind.len() as u8].as_slice(), kind].concat()].concat()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_authority_is_whatever_a_client_sends() {
    let store = Store::plain();
    // An empty one: from the static table, as Go and Node send it, and as a literal.
    let empty = ["81", "0100", "1180"].map(|authority| [authority; 3]);
    for authorities in AUTHORITIES.map(|authority| [authority, THE_SAME, THE_SAME]).into_iter().chain(empty) {
        let mut wire = Wire::open(&store).await;
        for (nth, authority) in authorities.into_iter().enumerate() {
            let stream = 1 + 2 * nth as u32;
            let head = head("/etcdserverpb.KV/Range", authority);
            // The key "k".
            let message = [0, 0, 0, 0, 3, 10, 1, b'k'];
            wire.send(&[frame(1, END_HEADERS, stream, &head), frame(0, END_STREAM, stream, &message)].concat()).await;
            let answer = wire.next_of(&[DATA, RESET], SOON).await.unwrap();
            assert_eq!(answer.kind, DATA, "request {nth} with {authority}: {answer:?}");
        }
    }
}

/// grpcurl does so, and etcd goes on to tell it what happens.
#[tokio::test(flavor = "multi_thread")]
async fn a_watch_goes_on_when_its_client_has_said_all() {
    let store = Store::plain();
    let socket = tokio::net::TcpStream::connect(store.plain_address()).await.unwrap();
    let (mut client, connection) = h2::client::handshake(socket).await.unwrap();
    tokio::spawn(connection);
    let request = Request::post(format!("http://{}/etcdserverpb.Watch/Watch", store.plain_address()))
        .header("content-type", "application/grpc")
        .body(())
        .unwrap();
    let (response, mut stream) = client.send_request(request, false).unwrap();
    // A creation for the key "k".
    stream.send_data(Bytes::from_static(&[0, 0, 0, 0, 5, 10, 3, 10, 1, b'k']), true).unwrap();
    let mut told = response.await.unwrap().into_body();
    told.data().await.expect("it was created").unwrap();
    store.client().await.put("k", "told", None).await.unwrap();
    let event = tokio::time::timeout(SOON, told.data()).await.expect("it is told").expect("it goes on").unwrap();
    assert!(event.windows(4).any(|some| some == b"told"));
}
