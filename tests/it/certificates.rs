//! `causeway certificates` on a directory, judged by an API server that uses the files and by Cilium's client.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use testbed::{Binaries, wait_until};

use crate::child::Child;
use crate::interop::peer::{self, Peer};
use crate::kvstoremesh::{free_port, page};

const WITHIN: Duration = Duration::from_secs(30);

fn causeway(folder: &Path, words: &str) -> Command {
    let mut command = Command::new(Binaries::beside_us().unwrap().causeway);
    command.current_dir(folder).args(words.split_whitespace());
    command
}

/// Returns all that it prints, as an error if it fails.
fn run(folder: &Path, words: &str) -> Result<String, String> {
    let output = causeway(folder, words).output().unwrap();
    let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    if output.status.success() { Ok(printed) } else { Err(printed) }
}

/// Writes a directory with the client file for east, which uses the certificates of a cluster.
fn client_file(folder: &Path, cluster: &str, port: u16) -> String {
    let (mesh, secret) =
        (folder.join(format!("mesh-{cluster}")), folder.join(cluster).join("clustermesh-apiserver-remote-cert"));
    std::fs::create_dir_all(&mesh).unwrap();
    let text = "endpoints: [https://127.0.0.1:PORT]\ntrusted-ca-file: DIR/ca.crt\ncert-file: DIR/tls.crt\nkey-file: DIR/tls.key\n";
    std::fs::write(mesh.join("east"), text.replace("PORT", &port.to_string()).replace("DIR", secret.to_str().unwrap()))
        .unwrap();
    mesh.display().to_string()
}

fn stock_reader(mesh: &str) -> Result<Peer> {
    let mut stock = Peer::start_here("stock", &["-cluster=west".into(), "-id=9".into(), format!("-mesh={mesh}")])?;
    has_everything(&mut stock).map(|()| stock)
}

fn has_everything(stock: &mut Peer) -> Result<()> {
    wait_until("Cilium's client has the nodes of east", WITHIN, || {
        let status = stock.ask("status")?;
        ensure!(status.iter().any(|line| line.contains("\"ready\":true")), "{status:?}");
        ensure!(stock.counts("status", "count")?["node"] == [3, 0], "3 nodes, none ever deleted: {status:?}");
        Ok(())
    })
}

#[test]
fn an_authority_is_rotated_while_a_stock_peer_is_connected() {
    let _shared = crate::share_machine();
    if peer::binary("certificates", "interop-cilium").is_none() {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let (folder, [port, health, metrics]) = (folder.path(), [(); 3].map(|()| free_port()));
    let certificates = |words: &str| run(folder, &format!("certificates {words}"));
    certificates("create-ca --dir east --dir west").unwrap();
    assert!(certificates("create-ca --dir west").unwrap_err().contains("has an authority"));
    assert!(certificates("issue --dir east").unwrap_err().contains("give --cluster-name"));
    certificates("issue --dir east --cluster-name east --valid-for 5d").unwrap();
    certificates("issue remote --dir west").unwrap();
    let shown = certificates("show --dir east").unwrap();
    for part in ["CN=Cilium CA", "*.mesh.cilium.io", "CN=remote ", "CN=admin-east", "CN=local-east", "within 7 days"] {
        assert!(shown.contains(part), "{part}: {shown}");
    }

    std::fs::create_dir(folder.join("objects")).unwrap();
    std::fs::write(folder.join("objects/east.yaml"), include_str!("../../clustermesh-apiserver/tests/it/east.yaml"))
        .unwrap();
    let server = format!(
        "clustermesh-apiserver clustermesh --cluster-name=east --cluster-id=2 --k8s-manifests=objects --state-dir=run \
         --listen-client-urls=https://127.0.0.1:{port} --cert-file={0}/tls.crt --key-file={0}/tls.key --trusted-ca-file={0}/ca.crt \
         --health-address=127.0.0.1 --health-port={health} --prometheus-serve-addr=127.0.0.1:{metrics}",
        "east/clustermesh-apiserver-server-cert"
    );
    let _server = Child::start(&mut causeway(folder, &server), &folder.join("log"));
    wait_until("status and metrics tell the expiry", WITHIN, || {
        let (status, metrics) = (page(health, "/status")?, page(metrics, "/metrics")?);
        ensure!(status.contains("tls.crt (CN=clustermesh-apiserver.cilium.io) expires within 7 days"), "{status}");
        ensure!(metrics.matches("causeway_certificate_expires_timestamp_seconds{").count() == 2, "{metrics}");
        Ok(())
    })
    .unwrap();
    let west = client_file(folder, "west", port);
    let mut connected = stock_reader(&west).unwrap();

    // West is not told, and a new connection of its client works, too.
    certificates("rotate --dir east").unwrap();
    stock_reader(&west).unwrap();
    let troubleshoot = |mesh: &str| run(folder, &format!("troubleshoot clustermesh --clustermesh-config {mesh}"));
    assert!(troubleshoot(&west).unwrap().contains("Cilium CA #2"), "the server shows its new certificate");
    let early = certificates("rotate --finish --dir east --dir west").unwrap_err();
    assert!(early.contains("not all have the new authority"), "{early}");

    assert!(Command::new("cp").args(["-a", "west", "late"]).current_dir(folder).status().unwrap().success());
    certificates("rotate --dir east --dir west").unwrap();
    certificates("rotate --finish --dir east --dir west").unwrap();
    stock_reader(&west).unwrap();
    has_everything(&mut connected).unwrap();
    let late = troubleshoot(&client_file(folder, "late", port)).unwrap_err();
    assert!(late.contains("issued by CN=Cilium CA #2"), "the old authority still counts: {late}");
    assert!(certificates("rotate --finish --dir east").unwrap().contains("no rotation is under way"));
}
