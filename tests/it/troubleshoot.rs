//! Tests `causeway troubleshoot` with TLS: first a working connection, and then one fault in each part.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd};
use testbed::{Binaries, wait_until};

use crate::child::Child;
use crate::secrets::port;

#[test]
fn a_tls_connection_is_explained_part_by_part() {
    let _shared = crate::share_machine();
    if !Path::new("/usr/bin/etcd").exists() {
        println!("SKIP troubleshoot: etcd is not installed; `cargo xtask setup` installs it");
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let files = Files::make(folder.path()).expect("certificates");
    let (_etcd, endpoint) = etcd(folder.path(), &files).expect("etcd with TLS");
    let check = |ca: &Path, cert: &Path, key: &Path, ok: bool, expected: &[&str]| {
        let (success, text) = troubleshoot(folder.path(), &endpoint, ca, cert, key).expect("it runs");
        for part in expected {
            assert!(text.contains(part), "{part:?} is missing in:\n{text}");
        }
        assert_eq!(success, ok, "{text}");
    };
    let Files { ca, client, key, other_ca, expired, rotated, .. } = &files;
    check(
        ca,
        client,
        key,
        true,
        &[
            "✅ name resolved to 127.0.0.1",
            "TLS TLSv1_3, TLS13_",
            "subject \"CN=server\", issuer \"CN=mesh-ca\", valid from ",
            "Root CA:",
            "subject \"CN=remote\"",
            "signed by CN=mesh-ca",
            "✅ private key in ",
            "✅ etcd 3.",
            "connected, cluster ID",
            "⚠️  no cilium/.heartbeat: does the cluster's operator run?",
        ],
    );
    check(rotated, client, key, true, &["subject \"CN=old-ca\"", ": it does not hold today and is left out"]);
    check(other_ca, client, key, false, &["❌ TLS: ", "issuer \"CN=mesh-ca\" is not in the root CA file"]);
    check(ca, expired, key, false, &["❌ serial ", ": expired "]);
    check(ca, client, ca, false, &["❌ private key in "]);
    check(ca, Path::new("/nowhere.crt"), key, false, &["❌ /nowhere.crt: "]);
}

struct Files {
    ca: PathBuf,
    server: PathBuf,
    client: PathBuf,
    key: PathBuf,
    other_ca: PathBuf,
    expired: PathBuf,
    /// The old, expired authority and the new one.
    rotated: PathBuf,
}

impl Files {
    /// All certificates except those of authorities share one key, which does not matter for this test.
    fn make(folder: &Path) -> Result<Self> {
        let key = KeyPair::generate()?;
        let authority = |name: &str| -> Result<CertifiedIssuer<'static, KeyPair>> {
            let mut params = CertificateParams::new(Vec::new())?;
            params.distinguished_name.push(DnType::CommonName, name);
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            Ok(CertifiedIssuer::self_signed(params, KeyPair::generate()?)?)
        };
        let (ca, other) = (authority("mesh-ca")?, authority("other-ca")?);
        let mut old = CertificateParams::default();
        old.distinguished_name.push(DnType::CommonName, "old-ca");
        old.not_after = date_time_ymd(2020, 1, 1);
        let old = old.self_signed(&key)?.pem();
        let leaf = |name: &str, until: Option<i32>| -> Result<String> {
            let mut params = CertificateParams::new(vec!["127.0.0.1".to_owned(), "localhost".to_owned()])?;
            params.distinguished_name.push(DnType::CommonName, name);
            if let Some(year) = until {
                params.not_before = date_time_ymd(year - 1, 1, 1);
                params.not_after = date_time_ymd(year, 1, 1);
            }
            Ok(params.signed_by(&key, &ca)?.pem())
        };
        let write = |name: &str, text: String| -> Result<PathBuf> {
            let path = folder.join(name);
            std::fs::write(&path, text)?;
            // Private keys must not be readable by others. The other files may have the same mode.
            std::fs::set_permissions(&path, std::os::unix::fs::PermissionsExt::from_mode(0o600))?;
            Ok(path)
        };
        Ok(Self {
            ca: write("ca.crt", ca.pem())?,
            server: write("server.crt", leaf("server", None)?)?,
            client: write("client.crt", leaf("remote", None)?)?,
            key: write("leaf.key", key.serialize_pem())?,
            other_ca: write("other-ca.crt", other.pem())?,
            rotated: write("rotated-ca.crt", old + &ca.pem())?,
            expired: write("expired.crt", leaf("remote", Some(2020))?)?,
        })
    }
}

fn etcd(folder: &Path, files: &Files) -> Result<(Child, String)> {
    let (client, peer) = (format!("https://127.0.0.1:{}", port()), format!("http://127.0.0.1:{}", port()));
    let mut etcd = Command::new("etcd");
    etcd.arg(format!("--data-dir={}", folder.join("data").display()));
    etcd.args([format!("--listen-client-urls={client}"), format!("--advertise-client-urls={client}")]);
    etcd.args([format!("--listen-peer-urls={peer}"), format!("--initial-advertise-peer-urls={peer}")]);
    etcd.arg(format!("--initial-cluster=default={peer}")).arg("--client-cert-auth");
    etcd.arg(format!("--trusted-ca-file={}", files.ca.display()));
    etcd.arg(format!("--cert-file={}", files.server.display())).arg(format!("--key-file={}", files.key.display()));
    let running = Child::start(&mut etcd, &folder.join("etcd.log"));
    let address = client.trim_start_matches("https://").to_owned();
    wait_until("etcd listens", Duration::from_secs(10), || Ok(std::net::TcpStream::connect(&address)?))?;
    Ok((running, client))
}

fn troubleshoot(folder: &Path, endpoint: &str, ca: &Path, cert: &Path, key: &Path) -> Result<(bool, String)> {
    let config = folder.join("etcd.config");
    let (ca, cert, key) = (ca.display(), cert.display(), key.display());
    let text = format!("endpoints: [\"{endpoint}\"]\ntrusted-ca-file: {ca}\ncert-file: {cert}\nkey-file: {key}\n");
    std::fs::write(&config, text)?;
    let mut command = Command::new(Binaries::beside_us()?.causeway);
    command.args(["troubleshoot", "kvstore", "--timeout=3s", "--etcd-config"]).arg(config);
    let output = command.stdin(Stdio::null()).output().context("run it")?;
    let text = [output.stdout, output.stderr].concat();
    Ok((output.status.success(), String::from_utf8_lossy(&text).into_owned()))
}
