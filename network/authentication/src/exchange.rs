//! What two agents say: after the handshake, the server sends the number of its identities and then each, all in 32 bits.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use certificates::Details;
use futures_util::StreamExt;
use futures_util::future::{AbortHandle, abortable};
use futures_util::stream::FuturesUnordered;
use model::{ClusterName, NumericIdentity};
use rustls::pki_types::ServerName;
use statedb::{Reader, Writer};
use tables::{Alarm, Endpoint};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::credentials::Credentials;
use crate::ledger::Answer;

/// A node has no more endpoints.
const MAX_IDENTITIES: u32 = 1 << 16;
/// A connection ends when this many have come after it, so that silent ones cannot keep agents out.
const MAX_CLIENTS: usize = 1024;
const CLIENT_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY: Duration = Duration::from_secs(1);
const ALARM: &str = "authentication/port";

/// Asks the agent at an address, which must have a certificate of `cluster` for `name`.
pub(crate) async fn ask(credentials: &Credentials, address: SocketAddr, cluster: &ClusterName, name: String) -> Answer {
    let exchange = async {
        let connector = TlsConnector::from(Arc::new(credentials.client(cluster).map_err(io::Error::other)?));
        let name = ServerName::try_from(name).map_err(io::Error::other)?;
        let mut stream = connector.connect(name, TcpStream::connect(address).await?).await?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let end = chain.iter().filter_map(|der| Details::of(der)).map(|it| it.not_after).min().unwrap_or(UNIX_EPOCH);
        let until = end.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        io::Result::Ok(Answer::Hosts { identities: read_identities(&mut stream).await?, until })
    };
    exchange.await.unwrap_or_else(|error| match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(_)) => Answer::Untrusted(error.to_string()),
        Some(rustls::Error::AlertReceived(_)) => Answer::Nothing(format!("it refuses this node: {error}")),
        _ => Answer::Nothing(format!("{address}: {error}")),
    })
}

async fn read_identities(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<BTreeSet<NumericIdentity>> {
    let count = stream.read_u32().await?;
    if count > MAX_IDENTITIES {
        return Err(io::Error::other(format!("it names {count} identities, and a node has at most {MAX_IDENTITIES}")));
    }
    let mut identities = BTreeSet::new();
    for _ in 0..count {
        identities.insert(NumericIdentity::new(stream.read_u32().await?));
    }
    Ok(identities)
}

pub(crate) async fn serve(
    port: u16,
    credentials: watch::Receiver<Option<Arc<Credentials>>>,
    endpoints: Reader<Endpoint>,
    alarms: Writer<Alarm>,
) {
    let listener = listen(port, &alarms).await;
    // An agent that starts would deny pods that it has not restored yet.
    endpoints.wait_for(statedb::Snapshot::is_initialised).await;
    let (mut clients, mut latest) = (FuturesUnordered::new(), VecDeque::<AbortHandle>::new());
    loop {
        tokio::select! {
            Some(_) = clients.next() => {}
            accepted = listener.accept() => {
                let Ok((socket, from)) = accepted else {
                    runtime::sleep(RETRY).await;
                    continue;
                };
                let (credentials, endpoints) = (credentials.borrow().clone(), &endpoints);
                let (client, handle) = abortable(tokio::time::timeout(CLIENT_TIMEOUT, async move {
                    if let Err(error) = answer(socket, credentials, endpoints).await {
                        tracing::debug!(%from, %error, "a node is not authenticated");
                    }
                }));
                clients.push(client);
                latest.push_back(handle);
                latest.drain(..latest.len().saturating_sub(MAX_CLIENTS)).for_each(|oldest| oldest.abort());
            }
        }
    }
}

async fn listen(port: u16, alarms: &Writer<Alarm>) -> TcpListener {
    let addresses = [SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)), SocketAddr::from((Ipv4Addr::UNSPECIFIED, port))];
    loop {
        match TcpListener::bind(&addresses[..]).await {
            Ok(listener) => {
                alarms.delete(&ALARM.into());
                return listener;
            }
            Err(error) => {
                let text = format!("cannot listen on port {port} (--mesh-auth-mutual-listener-port): {error}");
                alarms.upsert(Alarm::new(ALARM, text));
                runtime::sleep(RETRY).await;
            }
        }
    }
}

async fn answer(
    socket: TcpStream,
    credentials: Option<Arc<Credentials>>,
    endpoints: &Reader<Endpoint>,
) -> io::Result<()> {
    let credentials = credentials.ok_or_else(|| io::Error::other("this node has no certificate"))?;
    let acceptor = TlsAcceptor::from(Arc::new(credentials.server().map_err(io::Error::other)?));
    let mut stream = acceptor.accept(socket).await?;
    let identities: BTreeSet<_> =
        endpoints.snapshot().iter().filter_map(|it| it.identity).map(NumericIdentity::get).collect();
    let count = u32::try_from(identities.len()).map_err(io::Error::other)?;
    stream.write_all(&std::iter::once(count).chain(identities).flat_map(u32::to_be_bytes).collect::<Vec<_>>()).await?;
    stream.shutdown().await
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn an_answer_is_whole_and_within_the_limit() {
        let read = |words: &[u32]| {
            let bytes: Vec<u8> = words.iter().flat_map(|word| word.to_be_bytes()).collect();
            read_identities(&mut &bytes[..]).now_or_never().unwrap().map_err(|error| error.to_string())
        };
        assert_eq!(read(&[2, 300, 301]), Ok([300, 301].map(NumericIdentity::new).into()));
        assert!(read(&[]).is_err() && read(&[2, 300]).is_err());
        assert!(read(&[u32::MAX]).unwrap_err().contains("at most 65536"));
    }
}
