//! `causeway chart probe`: what `causeway clustermesh connect` runs in an agent's pod, to see the other cluster from a node.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Result;
use cli_support::output::print;
use serde::{Deserialize, Serialize};

const TIMEOUT: Duration = Duration::from_secs(5);

/// What it prints.
#[derive(Serialize, Deserialize)]
pub struct Probed {
    /// The node's clock at the end, in Unix seconds.
    pub time: f64,
    /// By address.
    pub outcomes: BTreeMap<String, Outcome>,
}

/// What became of a TCP connection.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    Open,
    Refused,
    Failed(String),
}

pub async fn run(addresses: &[SocketAddr]) -> Result<()> {
    let probe = async |address: &SocketAddr| {
        let outcome = match tokio::time::timeout(TIMEOUT, tokio::net::TcpStream::connect(address)).await {
            Ok(Ok(_)) => Outcome::Open,
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => Outcome::Refused,
            Ok(Err(error)) => Outcome::Failed(error.to_string()),
            Err(_) => Outcome::Failed(format!("no answer within {TIMEOUT:?}")),
        };
        (address.to_string(), outcome)
    };
    let outcomes = futures_util::future::join_all(addresses.iter().map(probe)).await.into_iter().collect();
    let time = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64();
    print(&format!("{}\n", serde_json::to_string(&Probed { time, outcomes })?))
}
