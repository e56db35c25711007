//! A client for the agent's local API.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use http_body_util::{BodyExt, Empty};
use hyper::{Method, Request, StatusCode};
use hyper_util::rt::TokioIo;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::UnixStream;

/// How to reach the agent.
#[derive(Debug, Clone, clap::Args)]
pub struct Socket {
    /// Socket of the agent's local API
    #[arg(long, short = 'H', alias = "host", global = true, env = "CAUSEWAY_SOCK", default_value = api::paths::SOCKET)]
    #[arg(value_parser = socket_path)]
    pub socket_path: PathBuf,
}

/// A path, or the `unix://` URI that Cilium's tools accept.
fn socket_path(text: &str) -> Result<PathBuf, std::convert::Infallible> {
    Ok(text.strip_prefix("unix://").unwrap_or(text).into())
}

impl Socket {
    /// `GET path` as JSON.
    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        let bytes = self.bytes(path).await?;
        serde_json::from_slice(&bytes).with_context(|| format!("parse the agent's response to GET {path}"))
    }

    /// `GET path` as JSON; `None` if the agent answers 404.
    pub async fn find<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>> {
        match self.get(path).await {
            Ok(found) => Ok(Some(found)),
            Err(error) if error.is::<NotFound>() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// `DELETE path`, with the response as JSON.
    pub async fn delete<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        let bytes = request(connect(&self.socket_path).await?, "the agent", Method::DELETE, path).await?;
        serde_json::from_slice(&bytes).with_context(|| format!("parse the agent's response to DELETE {path}"))
    }

    /// `POST path` without a body, with the response as JSON.
    pub async fn post<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        let bytes = request(connect(&self.socket_path).await?, "the agent", Method::POST, path).await?;
        serde_json::from_slice(&bytes).with_context(|| format!("parse the agent's response to POST {path}"))
    }

    /// `GET path` as text.
    pub async fn text(&self, path: &str) -> Result<String> {
        Ok(String::from_utf8_lossy(&self.bytes(path).await?).into_owned())
    }

    /// The socket for events, in the same directory as that of the API.
    pub fn monitor(&self) -> PathBuf {
        self.socket_path.with_file_name(api::paths::MONITOR_SOCKET)
    }

    async fn bytes(&self, path: &str) -> Result<Bytes> {
        call(connect(&self.socket_path).await?, "the agent", path).await
    }
}

/// The agent answered 404.
#[derive(Debug)]
struct NotFound(String);

impl std::fmt::Display for NotFound {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for NotFound {}

/// `GET path` over a new connection to this socket.
pub async fn call(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    whom: &str,
    path: &str,
) -> Result<Bytes> {
    request(stream, whom, Method::GET, path).await
}

async fn request(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    whom: &str,
    method: Method,
    path: &str,
) -> Result<Bytes> {
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let request =
        Request::builder().method(&method).uri(path).header("host", "localhost").body(Empty::<Bytes>::new())?;
    // This task drives the connection, and ends with its only request.
    let call = async {
        let response = sender.send_request(request).await?;
        let status = response.status();
        let body = response.into_body().collect().await?.to_bytes();
        Ok::<_, hyper::Error>((status, body))
    };
    let (status, body) = tokio::select! {
        done = call => done.with_context(|| format!("{method} {path}"))?,
        Err(error) = connection => return Err(error).with_context(|| format!("{method} {path}")),
    };
    if !status.is_success() {
        let message = serde_json::from_slice::<api::Error>(&body).map(|error| error.message);
        let message = message.unwrap_or_else(|_| format!("{whom} answers {status} to {method} {path}"));
        if status == StatusCode::NOT_FOUND {
            return Err(NotFound(message).into());
        }
        bail!("{message}");
    }
    Ok(body)
}

/// A query value, percent-encoded.
pub fn encode(value: &str) -> String {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
    value.bytes().map(|byte| if plain(byte) { char::from(byte).to_string() } else { format!("%{byte:02X}") }).collect()
}

/// Connects to a socket of the agent.
pub async fn connect(path: &Path) -> Result<UnixStream> {
    UnixStream::connect(path).await.with_context(|| {
        format!("reach the agent at {}: is it running? --socket-path and CAUSEWAY_SOCK choose another", path.display())
    })
}
