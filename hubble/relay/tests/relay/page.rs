//! The web page, as the chart serves it.

use std::net::{Ipv4Addr, TcpListener};

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::scene::Scene;

/// Regression: behind `kubectl port-forward`, any site could point its name at 127.0.0.1 and read the flows.
#[tokio::test]
async fn on_loopback_only_its_own_names_are_answered_wherever_it_listens() {
    let port = TcpListener::bind((Ipv4Addr::UNSPECIFIED, 0)).unwrap().local_addr().unwrap().port();
    let _scene = Scene::start(&[&format!("--ui-listen-address=0.0.0.0:{port}")]).await;
    for (host, status) in [("localhost:12000", "200"), ("other.example", "403")] {
        let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.unwrap();
        stream.write_all(format!("GET / HTTP/1.0\r\nHost: {host}\r\n\r\n").as_bytes()).await.unwrap();
        let mut line = [0; 12];
        stream.read_exact(&mut line).await.unwrap();
        assert_eq!(String::from_utf8_lossy(&line), format!("HTTP/1.0 {status}"), "{host}");
    }
}
