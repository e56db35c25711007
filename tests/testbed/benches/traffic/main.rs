//! Pods and Services through Causeway, beside the kernel's own devices and beside kube-proxy.
//!
//! The sides take turns. A ratio is the median of the ratios within the rounds. docs/performance.md says what bounds them.

mod load;
mod many_peers;
mod peers;
mod pods;
mod rounds;
mod services;
mod wireguard;

use anyhow::Result;
use testbed::{Binaries, Cgroup, Mesh, Plan, PodSpec};

fn main() -> Result<()> {
    if let Some(program) = std::env::var_os("WIREGUARD_GO") {
        return wireguard::compare(program.as_ref());
    }
    let (folder, cgroup) = (tempfile::tempdir()?, Cgroup::enter()?);
    let mut plan = Plan::new(&format!("{:04x}", rand::random::<u16>()), folder.path(), 1);
    let root = format!("--cgroup-root={}", cgroup.path().display());
    plan.agent_flags = ["--kube-proxy-replacement", "--enable-ipv4-masquerade", &root].map(str::to_owned).into();
    plan.kubernetes = true;
    let mut mesh =
        Mesh::start(plan, Binaries::beside_us()?, &folder.path().join("ledger.json"), |line| eprintln!("{line}"))?;
    mesh.kubernetes["east"].request(
        "POST",
        "/api/v1/namespaces/default/serviceaccounts",
        Some("metadata: {name: default}"),
    )?;
    for (name, node) in [("client", 0), ("near", 0), ("far", 1)] {
        let pod = format!(
            "metadata: {{name: {name}}}\nspec: {{nodeName: east-{}, containers: [{{name: a, image: a}}]}}",
            node + 1
        );
        mesh.kubernetes["east"].request("POST", "/api/v1/namespaces/default/pods", Some(&pod))?;
        mesh.add_pod("east", node, PodSpec::new("default", name, name))?;
    }
    pods::compare(&mut mesh)?;
    services::compare(&mut mesh)?;
    mesh.down().map(drop)
}
