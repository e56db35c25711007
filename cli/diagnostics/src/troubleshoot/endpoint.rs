//! Checks an endpoint: DNS, TCP, TLS, and the status of etcd.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use api::Layer;
use certificates::Authorities;
use kvstore::{Address, Backend, Cause, Etcd, EtcdConfig};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::timeout as within;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use super::report::Report;
use super::{certificates as files, layer, whole};

/// Whether the server took our certificate: then it answered, be it with a refusal.
pub(super) async fn check(report: &mut Report, config: &EtcdConfig, endpoint: &str, timeout: Duration) -> bool {
    let part = format!("Endpoint {endpoint}");
    let addresses = config.addresses(endpoint);
    report.at(Layer::Tcp);
    match Address::of(endpoint) {
        Address::Tcp { host, .. } => {
            let Some(stream) = reach(report, &part, &addresses, timeout).await else { return false };
            if endpoint.starts_with("https://") && !config.insecure_transport {
                report.at(Layer::Tls);
                match handshake(config, &host, stream, timeout).await {
                    Ok((text, chain)) => {
                        report.good(&part, text);
                        files::server(report, &part, &chain);
                    }
                    Err(error) => {
                        // A server that hangs is not mended by other certificates.
                        let layer = if error.starts_with("no answer") { Layer::Store } else { Layer::Tls };
                        report.at(layer).bad(&part, format!("TLS: {error}"));
                        return false;
                    }
                }
            }
        }
        Address::Unix(path) => match within(timeout, UnixStream::connect(&path)).await {
            Ok(Ok(_)) => report.good(&part, format!("socket {}", path.display())),
            Ok(Err(error)) => {
                report.bad(&part, format!("socket {}: {error}", path.display()));
                return false;
            }
            Err(_) => {
                report.bad(&part, format!("socket {}: no answer within {timeout:?}", path.display()));
                return false;
            }
        },
    }
    let one = EtcdConfig { endpoints: vec![endpoint.to_owned()], ..config.clone() };
    let asked = within(timeout, async {
        let etcd = Etcd::connect(&one, false).map_err(|error| (whole(error), Layer::Tls, false))?;
        let refused = |error: &kvstore::Error| matches!(error.cause, Cause::PermissionDenied(_));
        etcd.status().await.map_err(|error| (error.full(), layer(&error), refused(&error)))
    });
    report.at(Layer::Store);
    let answered = match asked.await {
        Ok(Ok(status)) if status.has_leader => {
            report.good(&part, format!("etcd {}", status.version));
            true
        }
        Ok(Ok(status)) => {
            report.bad(&part, format!("etcd {} has no leader: its cluster has no quorum", status.version));
            true
        }
        Ok(Err((error, layer, refused))) => {
            report.at(layer).bad(&part, format!("etcd: {error}"));
            refused
        }
        Err(_) => {
            report.bad(&part, format!("etcd: no answer within {timeout:?}"));
            false
        }
    };
    answered && one.is_tls()
}

/// Resolves and connects; what worked and what did not is in the report.
async fn reach(report: &mut Report, part: &str, addresses: &[Address], timeout: Duration) -> Option<TcpStream> {
    let mut found: Vec<SocketAddr> = Vec::new();
    report.at(Layer::Name);
    for address in addresses {
        let Address::Tcp { authority, .. } = address else { continue };
        match within(timeout, tokio::net::lookup_host(authority)).await {
            Ok(Ok(resolved)) => found.extend(resolved),
            Ok(Err(error)) => {
                report.bad(part, format!("name is not resolved: {error}"));
                return None;
            }
            Err(_) => {
                report.bad(part, format!("name is not resolved within {timeout:?}"));
                return None;
            }
        }
    }
    let ips = found.iter().map(|found| found.ip().to_string()).collect::<Vec<_>>().join(", ");
    report.good(part, format!("name resolved to {ips}"));
    report.at(Layer::Tcp);
    let mut last = "it has no address".to_owned();
    for at in found {
        match within(timeout, TcpStream::connect(at)).await {
            Ok(Ok(stream)) => {
                report.good(part, format!("TCP connection to {at}"));
                return Some(stream);
            }
            Ok(Err(error)) => last = format!("{at}: {error}"),
            Err(_) => last = format!("{at}: no answer within {timeout:?}"),
        }
    }
    report.bad(part, format!("TCP connection fails: {last}"));
    None
}

type Chain = Vec<CertificateDer<'static>>;

/// Version and suite of a TLS connection, and the server's certificates.
async fn handshake(
    config: &EtcdConfig,
    host: &str,
    stream: TcpStream,
    timeout: Duration,
) -> Result<(String, Chain), String> {
    let mut roots = RootCertStore::empty();
    let ca = config.trusted_ca_file.as_ref().or(config.ca_file.as_ref()).ok_or("no trusted-ca-file")?;
    for certificate in Authorities::read(ca, SystemTime::now()).map_err(whole)?.certificates {
        roots.add(certificate).map_err(|error| format!("{}: {error}", ca.display()))?;
    }
    let builder = ClientConfig::builder_with_provider(Arc::new(certificates::crypto_provider()));
    let builder = builder.with_safe_default_protocol_versions().map_err(whole)?.with_root_certificates(roots);
    let mut client = match (&config.cert_file, &config.key_file) {
        (Some(cert), Some(key)) => {
            let chain: Result<Chain, _> = CertificateDer::pem_file_iter(cert).and_then(Iterator::collect);
            let chain = chain.map_err(|error| format!("{}: {error}", cert.display()))?;
            let key_der = PrivateKeyDer::from_pem_file(key).map_err(|error| format!("{}: {error}", key.display()))?;
            builder.with_client_auth_cert(chain, key_der).map_err(whole)?
        }
        _ => builder.with_no_client_auth(),
    };
    client.alpn_protocols = vec![b"h2".to_vec()];
    let name = ServerName::try_from(host.to_owned()).map_err(|error| format!("{host}: {error}"))?;
    let connecting = TlsConnector::from(Arc::new(client)).connect(name, stream);
    let stream = within(timeout, connecting).await.map_err(|_| format!("no answer within {timeout:?}"))?;
    let stream = stream.map_err(|error| error.to_string())?;
    let (_, session) = stream.get_ref();
    let version = session.protocol_version().map_or_else(|| "?".to_owned(), |version| format!("{version:?}"));
    let suite =
        session.negotiated_cipher_suite().map_or_else(|| "?".to_owned(), |suite| format!("{:?}", suite.suite()));
    let chain = session.peer_certificates().unwrap_or_default().iter().map(|one| one.clone().into_owned()).collect();
    Ok((format!("TLS {version}, {suite}"), chain))
}
