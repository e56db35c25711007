//! Server names, and TLS that Envoy ends and begins.

use std::net::{Ipv6Addr, TcpListener};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::demo::SETTLE;
use testbed::{Authority, authority_file, wait_until};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ServerConfig, ServerConnection, StreamOwned};

use super::{Cluster, Peer, Policy, allow_at, spec};

pub(crate) const PORT: u16 = 8444;
const NAMES: [&str; 3] = ["api.example.com", "www.example.com", "a.b.example.com"];

pub(crate) fn is_named_ended_and_begun(cluster: &Cluster) -> Result<()> {
    let Cluster { client, far, mesh, .. } = cluster;
    let folder = tempfile::tempdir()?;
    let [real, inspecting] = ["real", "inspecting"].map(|name| folder.path().join(name));
    let (certificate, key) = Authority::new(&real, NAMES.map(str::to_owned).into())?.issue("server")?;
    serve(far, &certificate, &key)?;
    let curl = |authority: &Path, name: &str, path: &str| {
        let (ca, ip) = (authority_file(authority), far.ip(false));
        let options = format!("-sS -m 5 -o /dev/null -w '%{{http_code}}' --noproxy '*' --cacert {}", ca.display());
        client.run(&format!(
            "curl {options} --resolve {name}:{PORT}:{ip} https://{name}:{PORT}{path} 2>/dev/null || true"
        ))
    };
    let gets = |authority: &Path, name: &str, path: &str, status: &str| {
        wait_until(&format!("{name}{path} gets {status}"), SETTLE, || {
            let got = curl(authority, name, path)?;
            ensure!(
                got == status,
                "it gets {got}; {}",
                cluster.causeway("status").unwrap_or_else(|error| error.to_string())
            );
            Ok(())
        })
    };
    gets(&real, NAMES[2], "/", "200").context("control")?;
    let named = allow_at(PORT, &json!({"serverNames": ["*.example.com"]}));
    let policy = Policy::new(cluster, &[spec("app=client", "egress", std::slice::from_ref(&named))])?;
    gets(&real, NAMES[2], "/", "000")?;
    gets(&real, NAMES[0], "/", "200")?;

    let write = |name: &str, files: &[(&str, &Path)]| {
        let data = files.iter().map(|(key, file)| Ok(((*key).to_owned(), std::fs::read_to_string(file)?.into())));
        let (data, metadata) =
            (Value::Object(data.collect::<Result<_>>()?), json!({"namespace": "demo", "name": name}));
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": data});
        mesh.manifests("east")?.write(&format!("{name}.yaml"), &secret.to_string())
    };
    let renew = || {
        let names = NAMES.into_iter().chain(["other.example.org"]).map(str::to_owned).collect();
        let (certificate, key) = Authority::new(&inspecting, names)?.issue("proxy")?;
        // As cert-manager writes it, with an authority that is not meant for clients.
        write("inspecting", &[("tls.crt", &certificate), ("tls.key", &key), ("ca.crt", &authority_file(&inspecting))])
    };
    let inspected = json!({
        "serverNames": [NAMES[2], "other.example.org"], "rules": {"http": [{"path": "/public"}]},
        "terminatingTLS": {"secret": {"name": "inspecting"}}, "originatingTLS": {"secret": {"name": "trusted"}},
    });
    policy.change(&[spec("app=client", "egress", &[named, allow_at(PORT, &inspected)])])?;
    cluster.shows("status", "cannot read the Secret demo/trusted")?;
    gets(&real, NAMES[2], "/public", "000").context("without its Secrets")?;
    write("trusted", &[("ca.crt", &authority_file(&real))])?;
    for _ in 0..2 {
        renew()?;
        gets(&inspecting, NAMES[2], "/public", "200")?;
    }
    gets(&inspecting, NAMES[2], "/admin", "403")?;
    gets(&real, NAMES[1], "/admin", "200").context("a name that is not inspected")?;
    gets(&inspecting, "other.example.org", "/public", "503").context("a server with a certificate for other names")?;
    ensure!(!cluster.causeway("envoy config")?.contains("UFJJVkFURS"), "a private key is shown");
    write("trusted", &[("ca.crt", &authority_file(&inspecting))])?;
    gets(&inspecting, NAMES[2], "/public", "503").context("a server of another authority")?;
    ["trusted.yaml", "inspecting.yaml"].iter().try_for_each(|file| mesh.manifests("east")?.remove(file))
}

pub(crate) fn serve(peer: &Peer, certificate: &Path, key: &Path) -> Result<()> {
    let (chain, key) = (vec![CertificateDer::from_pem_file(certificate)?], PrivateKeyDer::from_pem_file(key)?);
    let builder = ServerConfig::builder_with_provider(Arc::new(certificates::crypto_provider()));
    let config =
        Arc::new(builder.with_safe_default_protocol_versions()?.with_no_client_auth().with_single_cert(chain, key)?);
    let listener = peer.enter(|| TcpListener::bind((Ipv6Addr::UNSPECIFIED, PORT)))?;
    std::thread::spawn(move || {
        while let Ok((stream, client)) = listener.accept() {
            let Ok(tls) = ServerConnection::new(Arc::clone(&config)) else { return };
            std::thread::spawn(move || {
                testbed::http::serve(StreamOwned::new(tls, stream), "far", client.ip(), &AtomicU64::new(0))
            });
        }
    });
    Ok(())
}
