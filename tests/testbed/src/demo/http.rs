//! Proof 11: HTTP rules hold across clusters. Requests pass the Envoy of the server's node, and Hubble shows them.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{Demo, SETTLE};
use crate::http::{Client, PORT, Server};
use crate::{Pod, wait_until};

const POLICY: &str = "only-public";

/// A client of east calls a pod of west.
///
/// # Errors
///
/// When a request gets another answer than the rule says, or Hubble lacks it.
pub fn prove(demo: &mut Demo) -> Result<String> {
    let (client, pod, manifests) = (demo.pod("client-a")?, demo.pod("echo-w")?, demo.mesh.manifests("west")?);
    let server = Server::start(&pod.netns, "echo-w", PORT)?;
    let to = SocketAddr::new(pod.ip(false), PORT);
    let is_open = || Ok(Client::connect(&client.netns, to)?.ask("GET /admin")?.status == 200);
    wait_until("control, before the policy", SETTLE, || {
        is_open().and_then(|it| it.then_some(()).context("it is denied"))
    })?;
    manifests.policy("demo", POLICY, &spec("echo", "east"))?;
    let observed = if crate::envoy::program().is_some() {
        is_enforced(client, pod, &server)?;
        is_shown(|filters| {
            let command = format!("hubble observe -o json --pod demo/echo-w {filters}");
            demo.mesh.causeway(demo.mesh.relay_node(), &command.split(' ').collect::<Vec<_>>())
        })?
    } else {
        demo.expect("client-a", "echo-w", false, false)?;
        ensure!(is_open().is_err(), "the port is open");
        "there is no `envoy` in $PATH, so the port with HTTP rules allows nothing".to_owned()
    };
    manifests.remove_policy("demo", POLICY)?;
    demo.expect("client-a", "echo-w", false, true).context("control, after the policy")?;
    Ok(observed)
}

/// Lets the clients of a cluster read what is public.
pub(crate) fn spec(app: &str, cluster: &str) -> Value {
    let clients = json!({"matchLabels": {"app": "client", "io.cilium.k8s.policy.cluster": cluster}});
    let ports = json!({"ports": [{"port": PORT.to_string(), "protocol": "TCP"}], "rules": {"http": [{"method": "GET", "path": "/public/.*"}]}});
    json!({"endpointSelector": {"matchLabels": {"app": app}}, "ingress": [{"fromEndpoints": [clients], "toPorts": [ports]}]})
}

pub(crate) fn is_enforced(client: &Pod, pod: &Pod, server: &Server) -> Result<()> {
    for ipv6 in [false, true] {
        let mut connection = wait_until("the rule applies", SETTLE * 3, || {
            let mut connection = Client::connect(&client.netns, SocketAddr::new(pod.ip(ipv6), PORT))?;
            let answer = connection.ask("GET /admin")?;
            ensure!(answer.status == 403, "{answer:?}");
            Ok(connection)
        })?;
        let before = server.requests();
        for forbidden in ["POST /public/a\ncontent-length: 0", "GET /public/../admin"] {
            ensure!(connection.ask(forbidden)?.status == 403, "{forbidden} is not denied");
        }
        let answer = connection.ask("GET /public/a")?;
        ensure!(answer.ends().is_some_and(|(_, seen)| seen == client.ip(ipv6)), "not the client's address: {answer:?}");
        ensure!(server.requests() == before + 1, "the server has got a denied request");
    }
    Ok(())
}

/// `observe` prints the flows for some filters as JSON.
pub(crate) fn is_shown(observe: impl Fn(&str) -> Result<String>) -> Result<String> {
    let flow = |filters: &str| {
        let printed = observe(filters)?;
        let last = printed
            .lines()
            .filter_map(|line| serde_json::from_str::<Value>(line).ok())
            .rfind(|it| it["flow"].is_object());
        last.map(|line| line["flow"].clone()).with_context(|| format!("no flow for {filters}: {printed}"))
    };
    wait_until("Hubble shows the requests", SETTLE, || {
        let denied = flow("--http-method POST --verdict DROPPED")?;
        ensure!(
            denied["source"]["cluster_name"] == "east" && denied["l7"]["http"]["url"] == "http://web/public/a",
            "{denied}"
        );
        let answer = flow("--http-status 200 --http-path /public/a")?;
        let latency: f64 =
            answer["l7"]["latency_ns"].as_str().with_context(|| format!("no latency: {answer}"))?.parse()?;
        Ok(format!(
            "GET /public/a is answered with 200, after {:.1} ms by Hubble; POST and /admin get 403 and never arrive",
            latency / 1e6
        ))
    })
}
