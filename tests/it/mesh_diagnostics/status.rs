//! The table of all nodes' views.

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testbed::{Mesh, wait_until};

use super::{WITHIN, expect, finds};

const VIEW: &str = "causeway/v1/east/mesh-views/east-2";

pub(super) fn every_node_is_listed(mesh: &Mesh) -> Result<()> {
    let parts = ["1/1 remote clusters ready", "Nodes: 2/2 are up to date", "west yes yes < 90 s"];
    expect(mesh, "clustermesh status --all-nodes --wait --timeout=60s", true, &parts)?;
    let status: Value = serde_json::from_str(&expect(mesh, "clustermesh status -o json", true, &[])?)?;
    ensure!(
        status["clusters"][0]["ready"] == true && status["nodes"][1]["view"]["clusters"][0]["complete"] == true,
        "{status:#}"
    );
    Ok(())
}

/// The revision at which the view of east-2 was written last; `None` without one.
fn written(mesh: &Mesh) -> Result<Option<u64>> {
    let answer: Value = serde_json::from_str(&mesh.stores["east"].etcdctl(&["get", VIEW, "-w", "json"])?)?;
    Ok(answer["kvs"][0]["mod_revision"].as_u64())
}

pub(super) fn a_stopped_agent_keeps_its_view(mesh: &mut Mesh) -> Result<()> {
    let before = written(mesh)?.context("east-2 has no view")?;
    std::thread::sleep(std::time::Duration::from_millis(2100));
    ensure!(written(mesh)? == Some(before), "a view is written although nothing changed");
    mesh.agents.get_mut("east-2").context("no agent")?.stop()?;
    expect(
        mesh,
        "doctor --timeout=6s",
        false,
        &["east-2 it does not answer within 6s", "systemctl restart causeway-agent"],
    )?;
    wait_until("the agent counts as stopped", WITHIN, || {
        expect(mesh, "clustermesh status --all-nodes", false, &["Nodes: 1/2", "east-2 stopped west yes yes"])
    })?;
    // The exit code of earlier versions is about this node alone.
    expect(mesh, "clustermesh status", true, &["east-2"])?;
    expect(
        mesh,
        &format!("node remove east-2 --force --kvstore-opt=etcd.address={}", mesh.stores["east"].endpoint),
        true,
        &[],
    )?;
    ensure!(written(mesh)?.is_none(), "the view outlives its node");

    mesh.store("east")?.0.kill()?;
    expect(
        mesh,
        "clustermesh status",
        true,
        &["west: ready", "the views of other nodes are not known", "east-1 running west yes yes"],
    )?;
    expect(mesh, "clustermesh status --all-nodes", false, &[])?;
    finds(mesh, "tcp", "east", "Connection refused")?;
    finds(mesh, "agent", "east", "the other nodes cannot be asked").map(drop)
}
