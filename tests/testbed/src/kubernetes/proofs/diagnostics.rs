//! `clustermesh status`, `doctor` and `connectivity test` on real nodes, run from outside as a user runs them.

use anyhow::{Context, Result, ensure};

use super::super::cluster::wait_for_text;
use super::super::stage::Stage;
use crate::{Binaries, Process, process};

/// The tests that run without `--long`: one of each form of policy and of each kind of peer.
const SOME: &str = "^(no-policies|client-egress-knp|echo-ingress-ccnp|to-fqdns|client-egress-to-cidrgroup|\
                    clustermesh-policy-cnp|health)$";

pub(super) fn doctor(stage: &mut Stage) -> Result<String> {
    let status = "-n kube-system exec ds/causeway -c agent -- causeway clustermesh status --all-nodes";
    stage.clusters().iter().try_for_each(|cluster| cluster.shows(status, "2/2 are up to date"))?;
    let doctor = || causeway(stage, "doctor --multi-cluster=west");
    let finds =
        |text: &str| wait_for_text(text, || doctor().err().map(|error| error.to_string()).context("it finds nothing"));
    wait_for_text("errors: 0", doctor)?;

    // East reads west through its mirror, so no agent connects to this port.
    let first = &stage.west.nodes[0].plan.netns;
    let mirror_nodes = stage.east.nodes.iter().map(|node| node.plan.ipv4.to_string()).collect::<Vec<_>>().join(", ");
    blocked(first, &format!("ip saddr {{ {mirror_nodes} }} tcp dport 32379"), || {
        finds("error: tcp: east -> west, on clustermesh-apiserver-")
    })?;
    // In west, most packets of the tunnel skip netfilter.
    blocked(&stage.east.nodes[1].plan.netns, "udp dport 8472", || finds("is closed towards east/east-2"))?;
    wait_for_text("errors: 0", doctor)?;
    Ok("4 nodes and a mirror find nothing, then a closed API server and a closed tunnel".to_owned())
}

pub(super) fn connectivity(stage: &mut Stage) -> Result<String> {
    let (mut server, external) = outside(stage)?;
    let seen = connectivity_with(stage, &external);
    server.stop()?;
    seen
}

fn connectivity_with(stage: &Stage, external: &str) -> Result<String> {
    let test = "connectivity test --connect-timeout=1s --retry-delay=1s";
    let selection = if stage.is_long { "." } else { SOME };
    let passed = causeway(stage, &format!("{test} --context=east --multi-cluster=west {external} --test={selection}"))?;
    ensure!(passed.contains("echo-other-node on west/"), "{passed}");
    let of_west = "--test=^(no-policies-extra|north-south-loadbalancing.*|egress-gateway|egress-gateway-excluded-cidrs|.*-to-ingress-.*)$";
    let of_west = causeway(stage, &format!("{test} --context=west {external} {of_west}"))?;
    ensure!(of_west.contains("All 8 tests"), "{of_west}");

    blocked(&stage.east.nodes[1].plan.netns, "udp dport 8472", || {
        let failed = format!(
            "{:?}",
            causeway(stage, &format!("{test} --context=east --test=^no-policies$ --ready-timeout=20s"))
        );
        ensure!(failed.contains("1/1 tests failed"), "with a blocked tunnel: {failed}");
        Ok(())
    })?;
    stage.east.kubectl("create namespace taken")?;
    let refused = format!("{:?}", causeway(stage, &format!("{test} --context=east --test-namespace=taken --cleanup")));
    ensure!(refused.contains("was not made by this command"), "{refused}");
    stage.east.kubectl("delete namespace taken --wait=false")?;
    for cluster in stage.clusters() {
        let left = cluster.kubectl("get namespaces,ccnp,ciliumcidrgroups,ciliumegressgatewaypolicies -o name")?;
        ensure!(!left.contains("causeway-test"), "{} still has\n{left}", cluster.plan.name);
    }
    Ok(format!("{}; it fails with a blocked tunnel, and leaves nothing", passed.lines().last().unwrap_or_default()))
}

/// Starts an echo server at two addresses outside the mesh. Returns it, and the flags that name them.
fn outside(stage: &mut Stage) -> Result<(Process, String)> {
    let (netns, [one, other]) = (&stage.west.plan.store_netns, ["192.168.240.28", "192.168.240.29"]);
    for ip in [one, other] {
        process::run(netns, &["ip", "address", "replace", &format!("{ip}/24"), "dev", "eth0"])?;
    }
    let causeway = Binaries::beside_us()?.causeway.display().to_string();
    let words = [&causeway, "connectivity", "serve-outside"].map(str::to_owned);
    let server =
        Process::start(&mut stage.ledger, "serve-outside", netns, &stage.plan.dir.join("outside.log"), &words)?;
    Ok((server, format!("--external-echo --external-ip={one} --external-other-ip={other}")))
}

/// Drops packets that arrive in a network namespace while `check` runs.
fn blocked(netns: &str, packets: &str, check: impl FnOnce() -> Result<()>) -> Result<()> {
    let chain = format!("chain planted {{ type filter hook prerouting priority -300; {packets} drop; }};");
    process::run(netns, &["nft", &format!("table inet planted {{ {chain} }}")])?;
    let checked = check();
    process::run(netns, &["nft", "delete table inet planted"]).and(checked)
}

fn causeway(stage: &Stage, command: &str) -> Result<String> {
    stage.administrator()?.causeway(command)
}
