//! Envoy killed, the agent killed, and many changes of rules, under requests.

use std::io::ErrorKind;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::demo::SETTLE;
use testbed::http::{Client, PORT, loses_nothing};
use testbed::wait_until;

use super::{Cluster, Policy, allow, expect, serve, spec, until};
use crate::traffic::peer::ANSWER;

/// Does what a redirect does before Linux 5.14.
const CLEAR_MARKS: &str = "nft 'table inet old { chain old {
    type filter hook prerouting priority -500; iifname causeway_host meta mark set 0; }; }'";

fn rules(change: u32) -> [Value; 2] {
    let http = allow(&json!([{"path": "/public"}, {"path": format!("/change/{change}")}]));
    [spec("app=near", "ingress", std::slice::from_ref(&http)), spec("app=far", "egress", &[http])]
}

pub(crate) fn survive(cluster: &mut Cluster) -> Result<()> {
    let (server, to) = (serve(&cluster.near, "near")?, cluster.near.at(false, PORT));
    let (far, node) = (cluster.far.netns.clone(), cluster.nodes[0].netns.clone());
    // It must outlast the borrow.
    std::mem::forget(Policy::new(cluster, &rules(0))?);
    until(&cluster.client, to, "GET /admin", 403)?;
    // The server's node alone gives the same answers, and a connection that is older than the client's rules is reset by them.
    wait_until("the client's node has its rules", SETTLE, || {
        let rows = cluster.mesh.causeway(cluster.mesh.node("east-2")?, &["bpf", "policy", "list"])?;
        ensure!(rows.contains("Redirect"), "{rows}");
        Ok(())
    })?;
    until(&cluster.far, to, "GET /change/0", 200)?;
    // --long: 1,000 changes of rules instead of 30.
    let changes = if crate::is_long() { 1_000 } else { 30 };
    loses_nothing(&far, to, 403, || {
        let (policy, mut connection) = (std::mem::ManuallyDrop::new(Policy(cluster)), Client::connect(&far, to)?);
        for change in 1..=changes {
            policy.change(&rules(change))?;
            wait_until("the change holds", SETTLE, || expect(&mut connection, &format!("GET /change/{change}"), 200))?;
            expect(&mut connection, &format!("GET /change/{}", change - 1), 403)?;
        }
        Ok(())
    })
    .context("changes of rules")?;

    let envoy = testbed::envoy::processes(&node);
    loses_nothing(&far, to, 403, || {
        for name in ["east-1", "east-2"] {
            cluster.mesh.agents.get_mut(name).context("the node has an agent")?.kill()?;
            cluster.mesh.restart(|parts| parts.agents.get_mut(name))?;
        }
        cluster.shows("envoy status", "Agent:        connected")?;
        // cilium/cilium#35525: the rules are still there when the new agent has compared everything.
        std::mem::forget(Policy::new(cluster, &rules(changes + 1))?);
        until(&cluster.far, to, &format!("GET /change/{}", changes + 1), 200).map(drop)
    })
    .context("agents are killed")?;
    ensure!(envoy.len() == 1 && testbed::envoy::processes(&node) == envoy, "the new agent has not taken Envoy over");

    let before = server.requests();
    testbed::envoy::kill(&node)?;
    wait_until("Envoy is started again", SETTLE, || {
        ensure!(testbed::envoy::processes(&node).iter().any(|pid| *pid != envoy[0]));
        expect(&mut Client::connect(&cluster.client.netns, to)?, "GET /admin", 403)
    })?;
    ensure!(server.requests() == before, "a request has passed Envoy by");

    // Nobody starts it now.
    let mut words = cluster.mesh.agents["east-1"].command_line().to_vec();
    words.push("--external-envoy-proxy".to_owned());
    cluster.mesh.agents.get_mut("east-1").context("the node has an agent")?.stop()?;
    testbed::envoy::kill(&node)?;
    cluster.mesh.restart_agent_as("east-1", words)?;
    cluster.shows("status", "Envoy is not connected")?;
    is_refused(cluster)?;
    cluster.nodes[0].run(CLEAR_MARKS)?;
    is_refused(cluster).context("without marks")?;
    cluster.nodes[0].run("ethtool -K causeway_vxlan tx off")?;
    is_refused(cluster).context("without offloads")?;
    ensure!(server.requests() == before, "a request has passed without Envoy");
    Ok(())
}

fn is_refused(cluster: &Cluster) -> Result<()> {
    for (from, ipv6) in
        [&cluster.client, &cluster.nodes[0], &cluster.nodes[1]].into_iter().flat_map(|it| [(it, false), (it, true)])
    {
        let failure = from.failure(cluster.near.at(ipv6, PORT), ANSWER)?;
        ensure!(
            failure == Some(ErrorKind::ConnectionRefused),
            "without Envoy, from {}, IPv6 {ipv6}: {failure:?}",
            from.netns
        );
    }
    Ok(())
}
