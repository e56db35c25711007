//! `causeway certificates show`.

use std::fs;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::SystemTime;

use anyhow::{Result, ensure};
use bootstrap::Layout;
use certificates::{Details, Purpose};
use cli_support::output::Output;
use clustermesh::{CertificateFiles, expiry_warning};
use serde::Serialize;

use super::place::{AUTHORITY, Kind, OF_HUBBLE, Place};

const HEAD: [&str; 8] = ["Where", "Subject", "Use", "Issuer", "Names", "Expires", "Fingerprint", "Status"];

/// Secrets of the chart that are not about the mesh, but end it as surely when they expire.
const OF_STORE: [&str; 7] = [
    "causeway-store-ca",
    "causeway-store-server-cert",
    "causeway-store-client-cert",
    "causeway-store-root-cert",
    "causeway-store-peer-ca",
    "causeway-store-peer-server-cert",
    "causeway-store-peer-client-cert",
];

/// Signs for Hubble in a cluster that is in no mesh.
const HUBBLE_AUTHORITY: &str = "causeway-hubble-ca";

#[derive(clap::Args)]
#[group(id = "show")]
pub(super) struct Args {
    /// Files with certificates in PEM [default: those of --dir or --context, else those of this host]
    files: Vec<PathBuf>,
}

#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
struct Row {
    file: String,
    subject: String,
    #[serde(rename = "use")]
    usage: String,
    issuer: String,
    names: Vec<String>,
    not_before: String,
    not_after: String,
    sha256: String,
    status: &'static str,
    #[serde(skip)]
    is_usable: bool,
}

pub(super) async fn run(output: Output, places: &[Place], args: &Args) -> Result<ExitCode> {
    let mut found = Vec::new();
    for place in places {
        let secrets = [AUTHORITY].into_iter().chain(OF_STORE).map(str::to_owned).chain(Kind::ALL.map(Kind::secret));
        for secret in secrets.chain(OF_HUBBLE.into_iter().chain([HUBBLE_AUTHORITY]).map(str::to_owned)) {
            let key = if secret.ends_with("-ca") { "ca.crt" } else { "tls.crt" };
            let name = match place {
                Place::Directory(directory) => directory.join(&secret).join(key).display().to_string(),
                Place::Cluster(cluster) => format!("{}/{secret}", cluster.context),
            };
            found.push((name, Details::all(&place.text(&secret, key).await?.unwrap_or_default())));
        }
    }
    for path in if args.files.is_empty() && places.is_empty() { of_host() } else { args.files.clone() } {
        found.push((path.display().to_string(), certificates::details(&path)?));
    }
    let now = SystemTime::now();
    let rows: Vec<Vec<Row>> =
        found.iter().map(|(file, all)| all.iter().map(|one| Row::new(file, one, now)).collect()).collect();
    // A file of authorities serves as long as one of them does.
    let is_usable = |rows: &Vec<Row>| match rows.iter().all(|row| row.usage == "authority") {
        true => rows.is_empty() || rows.iter().any(|row| row.is_usable),
        false => rows[0].is_usable,
    };
    let code = if rows.iter().all(is_usable) { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    let rows: Vec<Row> = rows.into_iter().flatten().collect();
    ensure!(!rows.is_empty(), "there are no certificates: give files, --dir or --context");
    output.list(&HEAD, &rows, |row| {
        let Row { file, subject, usage, issuer, names, not_after, sha256, status, .. } = row;
        [file, subject, usage, issuer, &names.join(","), not_after, &sha256[..16], status].map(str::to_owned).into()
    })?;
    Ok(code)
}

/// The certificates of this host, or of this pod.
fn of_host() -> Vec<PathBuf> {
    let layout = Layout::default();
    let mut files = CertificateFiles::default().with_remotes(Some(layout.config.join("mesh")));
    for folder in
        [layout.pki(), layout.config.join("store"), layout.config.join("server"), layout.config.join("hubble/tls")]
    {
        let paths = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
        files.files.extend(paths.filter(|path| path.extension().is_some_and(|extension| extension == "crt")));
    }
    files.paths().into_iter().collect()
}

// === impl Row ===

impl Row {
    fn new(file: &str, certificate: &Details, now: SystemTime) -> Self {
        let date = |time| format!("{:.0}", jiff::Timestamp::try_from(time).unwrap_or(jiff::Timestamp::MAX));
        let usage = match certificate.purposes[..] {
            _ if certificate.is_authority => "authority",
            [Purpose::Server] => "server",
            [Purpose::Client] => "client",
            _ => "server,client",
        };
        let is_early = now < certificate.not_before;
        Self {
            file: file.to_owned(),
            subject: certificate.subject.clone(),
            usage: usage.to_owned(),
            issuer: certificate.issuer.clone(),
            names: certificate.hosts.clone(),
            not_before: date(certificate.not_before),
            not_after: date(certificate.not_after),
            sha256: certificate.fingerprint(),
            status: if is_early {
                "is not valid yet"
            } else {
                expiry_warning(certificate.not_after, now).unwrap_or("valid")
            },
            is_usable: !is_early && now <= certificate.not_after,
        }
    }
}
