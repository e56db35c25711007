//! One address for a Service in two clusters.

use std::net::SocketAddr;

use anyhow::{Result, ensure};
use serde_json::json;
use testbed::router::{Daemon, Router};
use testbed::{Plan, PodSpec, wait_until};

use super::{WITHIN, client_of, example};
use crate::traffic::peer::{PORT, Peer};

pub(super) fn is_advertised_by_clusters_with_backends() -> Result<()> {
    let (folder, cgroup) = (tempfile::tempdir()?, testbed::Cgroup::enter()?);
    let root = format!("--cgroup-root={}", cgroup.path().display());
    let agent_flags = ["--enable-bgp-control-plane", "--kube-proxy-replacement", &root].map(str::to_owned).into();
    let mut plan = Plan { agent_flags, ..crate::plan(folder.path(), 2) };
    plan.clusters.iter_mut().for_each(|cluster| cluster.nodes.truncate(1));
    let mut mesh = crate::mesh(plan)?;
    let mut router = Router::new(&mut mesh, 1)?;
    let [ip, _] = router.join(&mesh)?;
    router.start(&mut mesh, Daemon::Bird, &example("bird", ip)?)?;
    let (client, address) = (client_of(&router)?, SocketAddr::from(([203, 0, 113, 1], 80)));
    let service = json!({
        "apiVersion": "v1", "kind": "Service",
        "metadata": {"namespace": "demo", "name": "web", "annotations": {"service.cilium.io/global": "true"}},
        "spec": {"type": "LoadBalancer", "clusterIP": "10.96.0.1", "selector": {"app": "web"}, "ports": [{"port": 80, "targetPort": PORT}]},
        "status": {"loadBalancer": {"ingress": [{"ip": address.ip()}]}},
    });
    let mut servers = Vec::new();
    for (cluster, count) in [("east", 1), ("west", 2)] {
        testbed::run(
            &mesh.cluster(cluster)?.nodes[0].netns,
            &["ip", "route", "add", "198.18.1.0/24", "via", &ip.to_string()],
        )?;
        mesh.manifests(cluster)?.write("bgp.yaml", &example("yaml", ip)?)?;
        mesh.manifests(cluster)?.write("web.json", &service.to_string())?;
        let pod = mesh.add_pod(cluster, 0, PodSpec::new("demo", cluster, "web"))?;
        servers.push(Peer::start(cluster, &pod.netns, [pod.ip(false), pod.ip(true)])?);
        router.expect(address.ip().into(), count, WITHIN)?;
    }
    let east = mesh.node("east-1")?.clone();
    wait_until("east has the backend of west", WITHIN, || {
        ensure!(mesh.causeway(&east, &["service", "list"])?.contains(&servers[1].ip(false).to_string()));
        Ok(())
    })?;
    mesh.remove_pod("east")?;
    ensure!(router.expect(address.ip().into(), 1, WITHIN)? == [mesh.node("west-1")?.ipv4.into()].into());
    wait_until("west answers", WITHIN, || {
        ensure!((0..10).all(|_| client.connect(address).is_ok_and(|it| it.server == "west")));
        Ok(())
    })
}
