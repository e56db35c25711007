//! A13, A14 and A19: clusters that cannot join, certificates of other clusters, and files that cannot be trusted.

use std::fs;
use std::os::unix::fs::symlink;
use std::sync::Arc;

use anyhow::Result;
use nix::sys::stat::Mode;
use regex::escape;
use serde_json::json;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::Place::{Client, File};
use super::Row;
use super::checks::{Checks, Page};
use super::clients::stranger;
use super::remote::Remote;
use super::scene::Scene;

pub(super) const ROWS: [Row; 3] = [
    (
        13,
        [
            ("our id", File, |s, r| ids(s, r, &[(1, "is assigned to the local cluster")])),
            ("the id of a third cluster", File, |s, r| ids(s, r, &[(2, "is already used by west")])),
            ("ids 0, 256 and 512", File, |s, r| {
                ids(s, r, &[(0, "0 is reserved"), (256, "at most 255"), (512, "at most 511")])
            }),
            ("our name, and default", File, |s, r| {
                names(s, r, &["east", "default"], "(is our own cluster|is reserved)")
            }),
            ("names that are too long, in upper case, or look-alikes", File, |s, r| {
                let all = [&"n".repeat(33), "Upper", "a_b", "a.b", "w\u{435}st"];
                names(s, r, &all, "(longer than 32 characters|must be lower-case letters)")
            }),
        ],
    ),
    (
        14,
        [
            ("a server with the certificate of a third cluster", File, |s, r| {
                let says = serves(s, r, "west.mesh.cilium.io", false, "certificate is that of cluster west")?;
                Ok(both_refuse(r, &says))
            }),
            ("such a server under the cluster's name", File, |s, r| {
                let says = serves(s, r, "west.mesh.cilium.io", true, "west.mesh.cilium.io")?;
                Ok(both_refuse(r, &says))
            }),
            ("a certificate for all clusters, which only the strict check refuses", File, |s, r| {
                let says = serves(s, r, "*.mesh.cilium.io", true, "certificate does not name cluster")?;
                let checks = Checks::default().status(Page::MirrorStatus, says).not_ready(Page::MirrorMetrics, &r.name);
                Ok(checks.lacks(Page::Mirrored, r.honest()).has(Page::Kernel, r.honest()))
            }),
            ("a reader with the certificate of a cluster that is not let in", Client, |s, _| {
                stranger(s, "remote-south")
            }),
            ("a reader with the certificate of another cluster's administrator", Client, |s, _| {
                stranger(s, "admin-west")
            }),
        ],
    ),
    (
        19,
        [
            ("a link out of the directory, beside one of a mounted Secret", File, |s, r| {
                let (mesh, outside, mounted) =
                    (&s.east.mesh, s.east.mesh.with_file_name("outside"), s.remote("mounted")?);
                fs::write(&outside, r.client_file())?;
                symlink(outside, mesh.join(&r.name))?;
                fs::create_dir(mesh.join("..2026_01_01"))?;
                fs::write(mesh.join("..2026_01_01/mounted"), mounted.client_file())?;
                symlink("..2026_01_01", mesh.join("..data"))?;
                symlink("..data/mounted", mesh.join("mounted"))?;
                Ok(unusable(r, &r.name, &format!("{} is a link to .*/outside", r.name)).keeps(&mounted))
            }),
            ("a certificate's path with ..", File, |s, r| {
                authority_at(s, r, "../apiserver/ca.crt")?;
                Ok(unusable(r, &r.name, "/apiserver/ca.crt has `..`"))
            }),
            ("a pipe as client file, and as certificate", File, |s, r| {
                nix::unistd::mkfifo(&s.east.mesh.join("pipe"), Mode::S_IRWXU)?;
                nix::unistd::mkfifo(&s.authority.1.join("pipe.crt"), Mode::S_IRWXU)?;
                authority_at(s, r, "pipe.crt")?;
                Ok(unusable(r, &r.name, "/pipe.crt is a pipe")
                    .status(Page::AgentStatus, "clustermesh/pipe is a pipe".to_owned()))
            }),
            ("a client file that everybody may write", File, |s, r| {
                s.write_file(&r.name, &r.client_file(), 0o666)?;
                Ok(unusable(r, &r.name, &format!("everybody may write to .*/{}", r.name)))
            }),
            ("an authority that everybody may write", File, |s, r| {
                let open = s.authority.1.join("open.crt");
                fs::copy(s.authority.1.join("ca.crt"), &open)?;
                fs::set_permissions(open, std::os::unix::fs::PermissionsExt::from_mode(0o666))?;
                authority_at(s, r, "open.crt")?;
                Ok(unusable(r, &r.name, "everybody may write to .*/open.crt"))
            }),
        ],
    ),
];

/// The cluster says that it has these ids, each under another name.
fn ids(scene: &Scene, remote: &Remote, ids: &[(u32, &str)]) -> Result<Checks> {
    let mut checks = Checks::default().ignores(remote);
    for (id, says) in ids {
        let name = format!("{}-{id}", remote.name);
        remote.put(&remote.config(&name, *id, json!({})));
        scene.write_file(&name, &remote.client_file(), 0o644)?;
        let says = format!("{name}: not-ready.*\n.*{says}");
        checks = checks.status(Page::AgentStatus, says.clone()).status(Page::MirrorStatus, says);
        checks = checks.not_ready(Page::AgentMetrics, &name).not_ready(Page::MirrorMetrics, &name);
        checks = checks.lacks(Page::Mirrored, format!("cluster-config/{name}"));
    }
    Ok(checks)
}

fn names(scene: &Scene, remote: &Remote, names: &[&str], says: &str) -> Result<Checks> {
    let mut checks = Checks::default().ignores(remote);
    for name in names {
        remote.put(&remote.config(name, remote.id, json!({})));
        scene.write_file(name, &remote.client_file(), 0o644)?;
        checks = file_alarm(checks, name, says);
    }
    let store = remote.store.clone();
    Ok(checks.holds(move |_| {
        anyhow::ensure!(store.connections() == 0, "somebody has connected");
        Ok(())
    }))
}

fn unusable(remote: &Remote, file: &str, says: &str) -> Checks {
    file_alarm(Checks::default().ignores(remote), file, says)
}

fn file_alarm(checks: Checks, file: &str, says: &str) -> Checks {
    let alarm = format!("clustermesh/config/{file}");
    let checks = checks.status(Page::AgentStatus, format!("{}: .*{says}", escape(&alarm)));
    checks.alarm(Page::AgentMetrics, &alarm).alarm(Page::MirrorMetrics, &alarm)
}

/// Connects a cluster that is in order, but for the path of its authority.
fn authority_at(scene: &Scene, remote: &Remote, path: &str) -> Result<()> {
    use_tls(scene, remote, &format!("{}.mesh.cilium.io", remote.name))?;
    let text =
        json!({"endpoints": [format!("https://{}", remote.address)], "trusted-ca-file": scene.authority.1.join(path)});
    scene.write_file(&remote.name, &text.to_string(), 0o644)
}

/// Connects a cluster whose server has a certificate for `shown`, by its address or by its name. Returns the status that
/// says `says`.
fn serves(scene: &Scene, remote: &Remote, shown: &str, by_name: bool, says: &str) -> Result<String> {
    use_tls(scene, remote, shown)?;
    let (ip, name) = (remote.address.ip().to_string(), format!("{}.mesh.cilium.io", remote.name));
    let text = json!({
        "endpoints": [format!("https://{}:{}", if by_name { &name } else { &ip }, remote.address.port())],
        "cilium-host-aliases": [{"hostname": name, "ips": [ip]}],
        "trusted-ca-file": scene.authority.1.join("ca.crt"),
    });
    scene.write_file(&remote.name, &text.to_string(), 0o644)?;
    Ok(format!("{}: not-ready.*\n.*{says}", remote.name))
}

/// Gives the cluster's store a certificate of the mesh's authority, for its address and this name.
fn use_tls(scene: &Scene, remote: &Remote, name: &str) -> Result<()> {
    let (cert, key) =
        scene.authority.0.issue_for(&remote.name, vec![remote.address.ip().to_string(), name.to_owned()])?;
    let mut config = ServerConfig::builder_with_provider(Arc::new(certificates::crypto_provider()))
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(vec![CertificateDer::from_pem_file(cert)?], PrivateKeyDer::from_pem_file(key)?)?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    remote.store.change(|store| store.tls = Some(Arc::new(config).into()));
    Ok(())
}

fn both_refuse(remote: &Remote, says: &str) -> Checks {
    let checks =
        Checks::default().status(Page::AgentStatus, says.to_owned()).status(Page::MirrorStatus, says.to_owned());
    checks.not_ready(Page::AgentMetrics, &remote.name).not_ready(Page::MirrorMetrics, &remote.name).ignores(remote)
}
