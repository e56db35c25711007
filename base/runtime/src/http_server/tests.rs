use axum::extract::ConnectInfo;
use axum::routing::get;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

use super::connections::SEATS;
use super::*;

const REQUEST: &[u8] = b"GET / HTTP/1.1\r\nhost: x\r\n\r\n";

async fn port(tasks: &Tasks, timeout: Duration) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let pages = Router::new()
        .route("/", get(|ConnectInfo(caller): ConnectInfo<SocketAddr>| async move { format!("{}\n", caller.ip()) }));
    tasks.spawn("pages", serve_within("pages", listener, pages, timeout));
    address
}

async fn ask(stream: &mut TcpStream) -> String {
    stream.write_all(REQUEST).await.unwrap();
    let mut answer = vec![0; 4096];
    let read = timeout(Duration::from_secs(5), stream.read(&mut answer)).await.expect("it answers").unwrap();
    String::from_utf8(answer[..read].to_vec()).unwrap()
}

/// Opens as many connections as would use up a process's open files at the usual limit.
#[tokio::test]
async fn idle_connections_keep_no_probe_out() {
    crate::raise_open_files();
    let tasks = Tasks::default();
    let address = port(&tasks, TIMEOUT).await;
    let mut idle = Vec::new();
    for _ in 0..1_100 {
        idle.push(TcpStream::connect(address).await.unwrap());
    }
    let mut probe = TcpStream::connect(address).await.unwrap();
    assert!(ask(&mut probe).await.ends_with("127.0.0.1\n"));
    // The oldest connection was closed to make room. The one that was served last is still open.
    assert_eq!(timeout(Duration::from_secs(5), idle[0].read(&mut [0])).await.expect("it is closed").unwrap_or(0), 0);
    for _ in 0..SEATS - 1 {
        idle.push(TcpStream::connect(address).await.unwrap());
    }
    assert!(ask(&mut probe).await.ends_with("127.0.0.1\n"), "a caller that speaks loses its seat to silent ones");
}

#[tokio::test]
async fn a_request_has_its_time_however_it_comes() {
    let tasks = Tasks::default();
    let timeout = Duration::from_millis(600);
    let address = port(&tasks, timeout).await;
    let began = Instant::now();
    let mut slow = TcpStream::connect(address).await.unwrap();
    for byte in REQUEST.iter().cycle() {
        if slow.write_all(&[*byte]).await.is_err() || began.elapsed() > timeout * 5 {
            break;
        }
        tokio::time::sleep(timeout / 10).await;
    }
    assert!(began.elapsed() < timeout * 5, "a byte now and then holds the connection for ever");
    // After each answer, the client has the full time again.
    let mut kept = TcpStream::connect(address).await.unwrap();
    for _ in 0..3 {
        assert!(ask(&mut kept).await.starts_with("HTTP/1.1 200"));
        tokio::time::sleep(timeout / 2).await;
    }
}
