use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;

const PREFACE: &[u8; PREFACE_BYTES] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
    let head = [0, (payload.len() >> 8) as u8, payload.len() as u8, kind, flags, 0, 0, 0, 1];
    [head.as_slice(), payload].concat()
}

/// A method, an authority that is none, and an end.
fn head(authority: &[u8]) -> Vec<u8> {
    [[0x83, 0x41, authority.len() as u8].as_slice(), authority, &[0x86]].concat()
}

/// What goes in, and what the library is to see.
fn conversation() -> (Vec<u8>, Vec<u8>) {
    let mut both = (PREFACE.to_vec(), PREFACE.to_vec());
    let mut add = |sent: Vec<u8>, seen: Vec<u8>| {
        both.0.extend(sent);
        both.1.extend(seen);
    };
    let same = |frame: Vec<u8>| (frame.clone(), frame);
    let (sent, seen) = same(frame(4, 0, b"settin"));
    add(sent, seen);
    add(frame(HEADERS, 4, &head(b"/run/s.sock")), frame(HEADERS, 4, &head(b"___________")));
    // Data that looks like a head.
    let (sent, seen) = same(frame(0, 1, &frame(HEADERS, 4, &head(b"/x"))));
    add(sent, seen);
    let dressed = |authority: &[u8]| {
        frame(HEADERS, 4 | PADDED | PRIORITY, &[[2, 0, 0, 0, 0, 9].as_slice(), &head(authority), &[0, 0]].concat())
    };
    add(dressed(b"#a"), dressed(b"__"));
    let (sent, seen) = same(frame(PING, 0, b"pingping"));
    add(sent, seen);
    let (sent, seen) = same(frame(HEADERS, 4, &head(b"localhost:2379")));
    add(sent, seen);
    let (sent, seen) = same(frame(0, 1, &[7; 9_000]));
    add(sent, seen);
    both
}

/// However it is cut, and however little the library takes at once.
#[tokio::test]
async fn heads_are_corrected_and_all_else_goes_through() {
    let (sent, expected) = conversation();
    for (piece, taken) in [(100_000, 100_000), (1, 4_096), (7, 5), (33, 1), (1_000, 64), (24, 9)] {
        let (mut client, server) = tokio::io::duplex(100_000);
        let sending = async {
            for piece in sent.chunks(piece) {
                client.write_all(piece).await.unwrap();
                tokio::task::yield_now().await;
            }
            drop(client);
        };
        let reading = async {
            let mut frame_filter = FrameFilter::new(server, Arc::new(Activity::new(Duration::ZERO)));
            let (mut seen, mut some) = (Vec::new(), vec![0; taken]);
            loop {
                match frame_filter.read(&mut some).await.unwrap() {
                    0 => return seen,
                    read => seen.extend_from_slice(&some[..read]),
                }
            }
        };
        let (seen, ()) = tokio::join!(reading, sending);
        assert!(seen == expected, "in pieces of {piece}, taken by {taken}");
    }
}

/// The library sees that it is broken, and is told all of it.
#[tokio::test]
async fn a_frame_that_never_ends_is_given_on() {
    let (mut client, server) = tokio::io::duplex(1_000);
    let sent = [PREFACE.as_slice(), &frame(HEADERS, 4, &head(b"/x"))[..14]].concat();
    client.write_all(&sent).await.unwrap();
    drop(client);
    let mut seen = Vec::new();
    FrameFilter::new(server, Arc::new(Activity::new(Duration::ZERO))).read_to_end(&mut seen).await.unwrap();
    assert_eq!(seen, sent);
}
