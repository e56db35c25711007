//! BGP, judged by BIRD, FRR and GoBGP, and by the packets of clients behind them.

mod global;
mod routers;
mod sessions;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::Mesh;
use testbed::router::Router;

use super::cluster::{Cluster, OWN_CGROUP};
use super::local_redirects;
use super::peer::Peer;
use crate::steps::Steps;

const PAGE: &str = include_str!("../../../docs/bgp.md");
const WITHIN: Duration = Duration::from_secs(30);

#[test]
fn clients_behind_three_routers_reach_pods_and_services_and_caches_answer_locally() {
    let flags = [
        "--enable-bgp-control-plane",
        "--enable-local-redirect-policy",
        "--routing-mode=native",
        "--auto-direct-node-routes",
        "--kube-proxy-replacement",
        "--bpf-lb-external-clusterip",
        OWN_CGROUP,
    ];
    Steps::on(|| Cluster::start(&flags))
        .step_mut("routers", routers::all)
        .destructive_step("caches", local_redirects::all)
        .run();
}

#[test]
fn sessions_have_passwords_hops_filters_and_no_numbers_beside_kube_proxy() {
    let flags = [
        "--enable-bgp-control-plane",
        "--enable-local-redirect-policy",
        "--lrp-address-matcher-cidrs=192.168.240.0/24,fd00:240::/64",
        OWN_CGROUP,
    ];
    Steps::on(|| Cluster::start(&flags))
        .in_both_families("redirected addresses", local_redirects::an_address_leads_to_a_local_pod)
        .destructive_step("sessions", sessions::all)
        .run();
}

#[test]
fn a_cluster_without_backends_withdraws_a_global_service() {
    let Some(_machine) = crate::lock_machine("traffic") else { return };
    global::is_advertised_by_clusters_with_backends().unwrap_or_else(|error| panic!("{error:#}"));
}

/// The first block of a page in this language.
pub(super) fn documented(page: &str, language: &str) -> Result<String> {
    let (_, rest) =
        page.split_once(&format!("```{language}\n")).with_context(|| format!("the page has no {language}"))?;
    Ok(rest.split("```").next().unwrap_or_default().to_owned())
}

/// A block of docs/bgp.md for a router in the nodes' network.
fn example(language: &str, router: std::net::IpAddr) -> Result<String> {
    Ok(documented(PAGE, language)?.replace("192.0.2.254", &router.to_string()).replace("192.0.2.", "192.168.240."))
}

fn client_of(router: &Router) -> Result<Peer> {
    Peer::start(
        "behind",
        &router.client,
        [false, true].map(|ipv6| router.network(ipv6).hosts().nth(8 + usize::from(ipv6)).expect("it is large")),
    )
}

/// Writes an object whose name is that of its file. Advertisements get the label of the example.
fn write(mesh: &Mesh, kind: &str, name: &str, spec: &Value) -> Result<()> {
    let metadata = json!({"name": name, "labels": {"advertise": "bgp"}});
    let object =
        json!({"apiVersion": "cilium.io/v2", "kind": format!("CiliumBGP{kind}"), "metadata": metadata, "spec": spec});
    mesh.manifests("east")?.write(&format!("{kind}-{name}.json"), &object.to_string())
}

/// Both families, with all advertisements, and with all that the routers' clients may have.
fn families() -> Value {
    let family = |afi: &str, range: &str, length: u8| json!({"afi": afi, "safi": "unicast", "advertisements": {}, "import": [{"cidr": range, "maxLength": length}]});
    json!([family("ipv4", "198.18.0.0/15", 24), family("ipv6", "fd18::/16", 64)])
}

/// Sends a datagram to each address every 10 ms while `work` runs. All must be answered.
pub(super) fn loses_nothing(flows: &[(&Peer, SocketAddr)], work: impl FnOnce() -> Result<()>) -> Result<u64> {
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let flow = |(from, to): &(&Peer, SocketAddr)| {
            let (socket, mut sent) = (from.udp(*to)?, 0u64);
            while !is_done.load(Ordering::Relaxed) {
                sent += 1;
                socket
                    .send(&sent.to_be_bytes())
                    .and_then(|_| socket.recv(&mut [0; 8]))
                    .with_context(|| format!("datagram {sent} from {} to {to}", from.netns))?;
                std::thread::sleep(Duration::from_millis(10));
            }
            ensure!(sent > 10, "only {sent} datagrams were sent to {to}");
            Ok(sent)
        };
        let threads: Vec<_> = flows.iter().map(|it| scope.spawn(move || flow(it))).collect();
        let result = work();
        is_done.store(true, Ordering::Relaxed);
        let sent: Result<u64> = threads.into_iter().map(|thread| thread.join().expect("a flow ends")).sum();
        result.and(sent)
    })
}
