//! Hubble as the chart installs it. The clusters have different authorities and no DNS, and each lets the other read.

use std::fs;
use std::io::{Read, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Result, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};

use super::super::cluster::{Cluster, SETTLE, wait_for_text};
use super::super::stage::Stage;
use super::super::tools::program;
use super::super::workload;
use crate::cilium_hubble::CiliumRelay;
use crate::demo::hubble::{is_denied_in_west, is_seen_in_both_clusters};
use crate::{Binaries, Pod, wait_until};

/// Gives the flows that match some filters.
type Observe<'a> = &'a dyn Fn(&str) -> Result<String>;

/// The policy `web` of the proof before is still in force.
pub(super) fn shows_both_clusters(stage: &mut Stage) -> Result<String> {
    let admin = stage.administrator()?;
    all_nodes_answer(stage)?;
    let (web, clients, intruders) = (stage.pods("web")?, stage.pods("client")?, stage.pods("intruder")?);
    let ours = Binaries::beside_us()?.causeway.display().to_string();
    let stock = "observe --port-forward --port-forward-port 0 --kube-context west";
    let cilium_relay = start_cilium_relay(stage)?;
    let readers: [(&str, Observe<'_>); 3] = [
        ("our command", &|filters| admin.run(&ours, &format!("hubble observe --context east -o json {filters}"))),
        ("Cilium's command", &|filters| admin.run(&program("hubble")?, &format!("{stock} -o json {filters}"))),
        ("Cilium's relay", &|filters| cilium_relay.observe(filters)),
    ];
    for (reader, observe) in readers {
        let observe = |from: &Pod, verdict: &str| {
            observe(&format!("--from-pod {} --to-pod {} --verdict {verdict}", from.spec.name, web[3].spec.name))
        };
        wait_until(&format!("{reader} shows the flows of both clusters"), SETTLE, || {
            workload::ask(&clients[0], web[3].ip(false))?;
            ensure!(workload::ask(&intruders[0], web[3].ip(false)).is_err(), "the intruder is answered");
            is_seen_in_both_clusters(&observe(&clients[0], "FORWARDED")?)?;
            is_denied_in_west(&observe(&intruders[0], "DROPPED")?, "web")
        })?;
    }
    let (east, west) = (&stage.east, &stage.west);
    west.shows("-n kube-system logs -l k8s-app=causeway -c agent --tail=-1", "\"ingress_denied_by\"")?;
    east.shows("-n kube-system exec ds/causeway -c agent -- causeway hubble status", "Ok")?;
    let page = east.kubectl("-n kube-system get service hubble-ui -o jsonpath={.spec.clusterIP}")?.parse()?;
    wait_for_text("<html", || get(&clients[0], page, 80, "/"))?;
    workload::is_kept_out(&intruders[0], &web[1])?;
    // The receiver's node drops, and knows the workloads of its own pods only.
    for label in [r#"source_app="intruder""#, r#"destination_workload="web""#] {
        wait_for_text(label, || get(&clients[0], east.nodes[1].plan.ipv4.into(), 9965, "/metrics"))?;
    }
    Ok("our command, Cilium's command and Cilium's relay show flows of both clusters and the policy behind a drop; \
        the page, metrics and the exporter work"
        .to_owned())
}

/// rancher/rke2#10807, Azure/AKS#5522: the relay stayed down until somebody renewed its certificates by hand. New relays make
/// new connections, so agents that have run all the while must have taken the new files.
pub(super) fn outlives_a_rotation(stage: &mut Stage) -> Result<String> {
    for cluster in stage.clusters() {
        let show =
            "-n kube-system exec ds/causeway -c agent -- causeway certificates show /etc/causeway/hubble/tls/tls.crt";
        cluster.shows(show, "cilium-ca #2")?;
        cluster.kubectl("-n kube-system delete pods -l k8s-app=hubble-relay")?;
    }
    all_nodes_answer(stage)?;
    Ok("with the new authorities each relay reads all 4 nodes, and no agent was restarted".to_owned())
}

/// Starts it on a node of east, with the certificate that the chart has made for our relay there.
fn start_cilium_relay(stage: &mut Stage) -> Result<CiliumRelay> {
    let folder = stage.plan.dir.join("cilium-relay");
    fs::create_dir_all(&folder)?;
    let copy = |cluster: &Cluster, key: &str, name: &str| {
        let field = format!("jsonpath={{.data.{}}}", key.replace('.', "\\."));
        let text = cluster.kubectl(&format!("-n kube-system get secret hubble-relay-client-certs -o {field}"))?;
        fs::write(folder.join(name), BASE64_STANDARD.decode(text.trim())?)?;
        anyhow::Ok(folder.join(name))
    };
    copy(&stage.east, "tls.crt", "relay.crt")?;
    copy(&stage.east, "tls.key", "relay.key")?;
    let authorities = [copy(&stage.east, "ca.crt", "east.crt")?, copy(&stage.west, "ca.crt", "west.crt")?];
    CiliumRelay::start(&mut stage.ledger, &stage.east.nodes[0].plan, &folder.join("relay"), &authorities)
}

fn all_nodes_answer(stage: &Stage) -> Result<()> {
    let admin = stage.administrator()?;
    ["east", "west"].iter().try_for_each(|name| {
        wait_for_text("Connected Nodes: 4/4", || admin.causeway(&format!("hubble status --context {name}")))
    })
}

fn get(from: &Pod, address: IpAddr, port: u16, path: &str) -> Result<String> {
    let (target, limit) = (SocketAddr::new(address, port), Duration::from_secs(5));
    let mut stream = from.enter(|| TcpStream::connect_timeout(&target, limit))??;
    stream.set_read_timeout(Some(limit))?;
    write!(stream, "GET {path} HTTP/1.0\r\nHost: hubble.example\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    Ok(answer)
}
