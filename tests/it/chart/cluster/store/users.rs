//! Each node has its own user in the store, and the placer has only the rights of its job.

use anyhow::{Context, Result, ensure};
use serde_json::json;
use testbed::wait_until;

use super::pod::Machine;
use super::{CORE, Cluster, NODES, SETTLE};

pub(super) const PER_NODE: &str = "store.users.perNode=true";
pub(super) const WRITE: &str = "set --key cilium/test --value x";

/// Regression: all nodes had one certificate, and the placer had the key of root. The placer runs on the last machine.
pub(super) fn each_node_has_its_own(cluster: &Cluster, [a, b, c]: [&Machine; 3]) -> Result<()> {
    let labels = json!({"k8s-app": "causeway", "causeway/store-user": "node"});
    let agent_of = |machine: &Machine| cluster.as_pod("causeway", machine.name, &labels);
    for machine in [a, b] {
        machine.make_client("agent")?;
        machine.request_certificate("agent", machine.name, &agent_of(machine)?)?;
        may_write(machine, "agent", true)?;
    }
    for (machine, user, command) in [
        (a, "agent", "member remove east-2"),
        (c, "placer", WRITE),
        (c, "placer", "get first"),
        (c, "placer", "user list"),
    ] {
        is_denied(machine.kvstore_as(user, command)).with_context(|| format!("the {user} runs `{command}`"))?;
    }
    a.request_certificate("agent", a.name, "/nonexistent").context("an agent starts without the API server")?;
    ensure!(a.request_certificate("agent", "clone", "/nonexistent").is_err(), "a clone keeps the certificate");
    only_the_charts_pods_get_one(cluster, a)?;
    the_shared_user_goes_with_its_last_pod(cluster, a)?;

    cluster.install(&format!("{PER_NODE},store.users.revokedNodes={{{}}}", b.name))?;
    may_write(b, "agent", false)?;
    may_write(a, "agent", true)?;
    b.make_client("again")?;
    let refusal = b.request_certificate("again", a.name, &agent_of(b)?).err().context("a revoked node gets another")?;
    ensure!(format!("{refusal:#}").contains("node east-2 is in the value store.users.revokedNodes"), "{refusal:#}");
    let revoked = cluster.api.get(&format!("{CORE}/configmaps/causeway-store-users"))?["data"]["revoked-users"].take();
    cluster.install(PER_NODE)?;

    cluster.node("passing", "192.0.2.77")?;
    a.make_client("passing")?;
    a.request_certificate("passing", "passing", &cluster.as_pod("causeway-operator", "passing", &labels)?)?;
    may_write(a, "passing", true)?;
    cluster.api.delete(&format!("{NODES}/passing"))?;
    may_write(a, "passing", false)?;

    // Regression: a snapshot from before the revocation brought the user back for some seconds.
    may_write(b, "agent", true)?;
    let file = b.data().with_file_name("server/ca.revoked");
    std::fs::write(&file, revoked.as_str().context("the chart lists no revoked users")?)?;
    is_denied(b.kvstore_as("agent", WRITE)).context("with the chart's file of revoked users")?;
    std::fs::remove_file(file)?;
    cluster.api.delete(&format!("{CORE}/pods"))
}

fn only_the_charts_pods_get_one(cluster: &Cluster, machine: &Machine) -> Result<()> {
    cluster.api.log_in("causeway")?;
    machine.make_client("other")?;
    for (user, reason) in [("causeway", "the token belongs to no pod"), ("admin", "is no service account")] {
        let asked = machine.request_certificate("other", machine.name, &cluster.api.kubeconfig(user));
        let refusal = asked.err().with_context(|| format!("{user} gets a certificate"))?;
        ensure!(format!("{refusal:#}").contains(reason), "{refusal:#}");
    }
    Ok(())
}

fn the_shared_user_goes_with_its_last_pod(cluster: &Cluster, machine: &Machine) -> Result<()> {
    machine.make_client("shared")?;
    machine.mount("shared", "client-cert")?;
    machine.link_client_file("shared")?;
    may_write(machine, "shared", false)?;
    cluster.as_pod("causeway-operator", machine.name, &json!({"k8s-app": "causeway-operator"}))?;
    may_write(machine, "shared", true)?;
    cluster.api.delete(&format!("{CORE}/pods/causeway-operator-on-{}", machine.name))?;
    may_write(machine, "shared", false)
}

fn may_write(machine: &Machine, user: &str, is_allowed: bool) -> Result<()> {
    wait_until(&format!("the {user} of {} may write: {is_allowed}", machine.name), SETTLE, || {
        let written = machine.kvstore_as(user, WRITE);
        if is_allowed { written.map(drop) } else { is_denied(written) }
    })
}

pub(super) fn is_denied(result: Result<String>) -> Result<()> {
    let refusal = format!("{:#}", result.err().context("it is allowed")?);
    ensure!(refusal.contains("permission denied"), "{refusal}");
    Ok(())
}
