//! Asks Envoy's admin interface, which only root can reach.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request};
use http_body_util::{BodyExt, Empty};
use hyper_util::rt::TokioIo;
use tokio::net::UnixStream;

use crate::Folder;

const TIMEOUT: Duration = Duration::from_secs(20);

/// The page at a path such as `/server_info`.
///
/// # Errors
/// If no Envoy answers, or it has no such page.
pub async fn get(folder: &Folder, path: &str) -> io::Result<String> {
    ask(folder, Method::GET, path).await
}

/// Ends the Envoy of this folder. Returns whether one was running.
pub async fn stop(folder: &Folder) -> bool {
    ask(folder, Method::POST, "/quitquitquit").await.is_ok()
}

async fn ask(folder: &Folder, method: Method, path: &str) -> io::Result<String> {
    let request = Request::builder().method(method).uri(path).header("host", "envoy").body(Empty::<Bytes>::new());
    let request = request.map_err(io::Error::other)?;
    let socket = TokioIo::new(UnixStream::connect(folder.admin()).await?);
    let (mut sender, connection) = hyper::client::conn::http1::handshake(socket).await.map_err(io::Error::other)?;
    let answer = async move {
        let (head, body) = sender.send_request(request).await?.into_parts();
        hyper::Result::Ok((head.status, body.collect().await?.to_bytes()))
    };
    let (answer, _) = tokio::time::timeout(TIMEOUT, async { tokio::join!(answer, connection) }).await?;
    let (status, body) = answer.map_err(io::Error::other)?;
    let text = String::from_utf8_lossy(&body).into_owned();
    if status.is_success() {
        Ok(text)
    } else {
        Err(io::Error::other(format!("Envoy answers {status}: {}", text.trim())))
    }
}
