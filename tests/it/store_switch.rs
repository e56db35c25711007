//! Moves a running mesh from one kind of store to the other and back. Identities must stay the same, no packet may be
//! lost or wrongly allowed, and the mesh must work after each move.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use testbed::demo::{Demo, SETTLE, policy};
use testbed::flow::Flow;
use testbed::server::Server;
use testbed::{PodSpec, StoreKind, wait_until};

#[test]
fn a_running_mesh_moves_to_another_store_and_back_without_a_packet_lost() {
    let Some(_machine) = crate::lock_machine("moved") else { return };
    let folder = tempfile::tempdir().unwrap();
    let mut demo = crate::demo_on(StoreKind::Etcd, folder.path()).expect("the mesh comes up");
    moves(&mut demo).expect("traffic goes on through both moves");
}

fn moves(demo: &mut Demo) -> Result<()> {
    demo.mesh.manifests("east")?.policy("demo", "echo", &policy::spec())?;
    demo.expect("intruder-a", "echo-b", false, false)?;
    let mut flows = Vec::new();
    for (port, from, to, ipv6) in
        [(9401, "client-a", "echo-b", false), (9402, "client-a", "echo-b", true), (9404, "client-a", "echo-w", false)]
    {
        demo.expect(from, to, ipv6, true)?;
        flows.push(Flow::start(from, demo.pod(from)?, demo.pod(to)?, ipv6, port, 100)?);
    }
    let forbidden = Flow::start("intruder-a", demo.pod("intruder-a")?, demo.pod("echo-b")?, false, 9403, 100)?;
    let identity = demo.identity_in_etcd("echo-b", false)?;
    let binaries = demo.mesh.binaries.clone();
    for (kind, pod) in [(StoreKind::Embedded, "moved-a"), (StoreKind::Etcd, "moved-b")] {
        let (store, ledger) = demo.mesh.store("east")?;
        store.migrate(kind, &binaries, ledger).with_context(|| format!("move to {kind}"))?;
        ensure!(store.kind() == kind, "it is {} still", store.kind());
        let kept = demo.identity_in_etcd("echo-b", false)?;
        ensure!(kept == identity, "the identity of echo-b was {identity}, and is {kept} after the move to {kind}");
        // New data must be written to the new store, and reach the other cluster's agents from there.
        demo.mesh
            .add_pod("east", 0, PodSpec::new("demo", pod, "moved"))
            .map(drop)
            .with_context(|| format!("add {pod}"))?;
        let server = Server::start(demo.pod(pod)?)?;
        demo.servers.insert(pod.to_owned(), server);
        wait_until("the new pod is in the new store", SETTLE, || demo.identity_in_etcd(pod, false).map(|_| ()))?;
        demo.expect("client-w", pod, false, true).with_context(|| format!("reach {pod} after the move to {kind}"))?;
    }
    std::thread::sleep(Duration::from_millis(300));
    for flow in flows {
        flow.stop()?.check_all_delivered()?;
    }
    forbidden.stop()?.check_none_delivered()
}
