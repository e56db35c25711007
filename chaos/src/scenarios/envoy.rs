//! HTTP rules under requests, while they change and while the agent and Envoy die.

use std::net::SocketAddr;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use testbed::demo::SETTLE;
use testbed::http::{Client, PORT, Server, loses_nothing};
use testbed::{PodSpec, wait_until};

use crate::run::Run;

const NODE: &str = "west-1";
/// The name of a pod, and of its policy.
const API: &str = "api";
const CHANGES: (u64, u64) = (30, 1_000);

pub(crate) fn killed(run: &mut Run) -> Result<()> {
    ensure!(testbed::envoy::program().is_some(), "it needs `envoy` in $PATH");
    let pod = run.demo.mesh.add_pod("west", 0, PodSpec::new("demo", API, API))?;
    let (server, to) = (Server::start(&pod.netns, API, PORT)?, SocketAddr::new(pod.ip(false), PORT));
    let result = disturb(run, &server, to);
    run.demo.mesh.manifests("west")?.remove_policy("demo", API)?;
    run.demo.mesh.remove_pod(API).and(result)
}

fn disturb(run: &mut Run, server: &Server, to: SocketAddr) -> Result<()> {
    let (client, manifests) = (run.demo.pod("client-a")?.netns.clone(), run.demo.mesh.manifests("west")?);
    let status = |path: &str| anyhow::Ok(Client::connect(&client, to)?.ask(&format!("GET {path}"))?.status);
    let change = |number: u64| {
        let rules = json!({"http": [{"path": "/public"}, {"path": format!("/{number}")}]});
        let ports = json!([{"ports": [{"port": PORT.to_string(), "protocol": "TCP"}], "rules": rules}]);
        manifests.policy(
            "demo",
            API,
            &json!({"endpointSelector": {"matchLabels": {"app": API}}, "ingress": [{"toPorts": ports}]}),
        )?;
        wait_until("the new rule holds", SETTLE * 3, || {
            ensure!([status(&format!("/{number}"))?, status("/admin")?] == [200, 403], "it does not");
            Ok(())
        })
    };
    change(0)?;
    let changes = run.count(CHANGES.0, CHANGES.1, "changes of rules");
    run.inject(format!("the rules of a pod change {changes} times, and the agent of {NODE} is killed"));
    let requests = loses_nothing(&client, to, 403, || {
        (1..=changes).try_for_each(change)?;
        run.agent(NODE)?.kill()?;
        run.start_agent(NODE).and_then(|()| change(0))
    })?;
    run.passed("every request gets the answer of the rules", format!("{requests} requests"));

    let before = server.requests();
    run.inject(format!("kill -9 the Envoy of {NODE}"));
    let pid = *testbed::envoy::kill(&run.node(NODE)?.netns)?.first().context("the node has no Envoy")?;
    let killed = Instant::now();
    wait_until("Envoy is back", SETTLE * 3, || status("/admin"))?;
    ensure!(server.requests() == before && status("/public")? == 200, "a forbidden request has reached the server");
    run.evidence(format!("pid {pid} is gone, {:?} runs", testbed::envoy::processes(&run.node(NODE)?.netns)));
    run.passed(
        "no forbidden request passes without Envoy",
        format!("it is back after {:.1} s", killed.elapsed().as_secs_f64()),
    );
    run.repaired("Envoy has its rules again");
    Ok(())
}
