//! Sends a request to the API server of another cluster.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use certificates::{Authorities, Pair, Purpose};
use kvstore::Address;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_rustls::TlsConnector;

use crate::protocol::{NAME, Request, Response};

/// The time limit for one endpoint, from the connection to the answer.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The size limit of an answer, which has a few certificates.
const MAX_RESPONSE: u64 = 48 << 10;

/// An API server, and what we show there.
pub struct Server<'a> {
    /// Its URLs.
    pub endpoints: &'a [String],
    /// Who issued its certificate.
    pub authority: &'a str,
    /// Our certificate and its key, if we have one.
    pub identity: Option<(&'a str, &'a str)>,
}

/// Asks one endpoint after the other, until one answers.
///
/// # Errors
///
/// With the failure of each endpoint.
pub async fn ask(server: &Server<'_>, request: &Request) -> Result<Response> {
    let (tls, mut failures) = (connector(server)?, Vec::new());
    for endpoint in server.endpoints {
        match tokio::time::timeout(TIMEOUT, exchange(&tls, endpoint, request)).await {
            Ok(Ok(response)) => return Ok(response),
            Ok(Err(error)) => failures.push(format!("{endpoint}: {error:#}")),
            Err(_) => failures.push(format!("{endpoint}: no answer within {TIMEOUT:?}")),
        }
    }
    Err(anyhow!(failures.join("; ")))
}

async fn exchange(tls: &TlsConnector, endpoint: &str, request: &Request) -> Result<Response> {
    let Address::Tcp { authority, host } = Address::of(endpoint) else { bail!("it is no TCP address") };
    let stream = kvstore::dial(authority).await?;
    let mut stream = tls.connect(ServerName::try_from(host)?, stream).await.context("the TLS handshake failed")?;
    ensure!(stream.get_ref().1.alpn_protocol() == Some(NAME), "it hands out no certificates");
    stream.write_all(format!("{}\n", serde_json::to_string(request)?).as_bytes()).await?;
    stream.flush().await?;
    let mut answer = Vec::new();
    stream.take(MAX_RESPONSE).read_to_end(&mut answer).await?;
    serde_json::from_slice(&answer).map_err(|_| anyhow!("its answer is not understood"))
}

fn connector(server: &Server<'_>) -> Result<TlsConnector> {
    let (now, mut roots) = (runtime::wall(), RootCertStore::empty());
    roots.add_parsable_certificates(
        Authorities::parse(Path::new("authority"), server.authority.into(), now)?.certificates,
    );
    let builder = ClientConfig::builder_with_provider(Arc::new(certificates::crypto_provider()));
    let builder = builder.with_safe_default_protocol_versions()?.with_root_certificates(roots);
    let mut config = match server.identity {
        Some((certificate, key)) => {
            let (certificate, key) = ((Path::new("of ours"), certificate.into()), (Path::new("of ours"), key.into()));
            let pair = Pair::parse(certificate, key, Purpose::Client, now)?;
            builder.with_client_auth_cert(pair.chain, pair.key)?
        }
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![NAME.to_vec()];
    Ok(Arc::new(config).into())
}
