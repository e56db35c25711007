//! Requests in Hubble and in metrics.

use anyhow::{Result, ensure};
use serde_json::json;
use testbed::demo::SETTLE;
use testbed::http::PORT;
use testbed::wait_until;

use super::{Cluster, Policy, allow, expect, serve, spec, until};

const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

pub(crate) fn in_flows_and_metrics(cluster: &Cluster) -> Result<()> {
    let Cluster { client, near, nodes, outside, mesh, .. } = cluster;
    let _server = serve(near, "near")?;
    let _policy = Policy::new(
        cluster,
        &[spec("app=near", "ingress", &[allow(&json!([{"method": "PURGE", "path": "/seen.*"}]))])],
    )?;
    let mut connection = until(client, near.at(false, PORT), "PUT /unseen\ncontent-length: 0", 403)?;
    expect(
        &mut connection,
        &format!("PURGE /seen?token=hush\nuser-agent: hush\ntraceparent: 00-{TRACE}-00f067aa0ba902b7-01"),
        200,
    )?;
    let socket = mesh.node("east-1")?.socket.with_file_name("hubble.sock");
    let observe = format!("hubble observe --server unix://{} --protocol http", socket.display());
    cluster.shows(&observe, "http-request DROPPED (HTTP/1.1 PUT http://web/unseen)")?;
    cluster.shows(&format!("{observe} --http-status 200"), "ms (PURGE http://web/seen))")?;
    let flows = cluster.causeway(&format!("{observe} --trace-id {TRACE} -o json"))?;
    ensure!(
        flows.contains(r#""name":"http""#) && flows.contains("HUBBLE_REDACTED") && !flows.contains("hush"),
        "{flows}"
    );
    let labels = r#"{destination_pod="near",method="PURGE",protocol="HTTP/1.1",reporter="server",source_pod="client",status="200"}"#;
    let curl = "curl -fsS --noproxy '*'";
    wait_until("the request is counted", SETTLE, || {
        let page = nodes[0].run(&format!("{curl} http://127.0.0.1:9965/metrics"))?;
        let is_ours = |line: &&str| labels[1..labels.len() - 1].split(',').all(|label| line.contains(label));
        ensure!(page.lines().filter(is_ours).any(|line| line.starts_with("hubble_http_requests_total")), "{page}");
        ensure!(page.contains("hubble_http_request_duration_seconds_bucket{"), "{page}");
        Ok(())
    })?;
    let envoy = nodes[0].at(false, 9964);
    ensure!(outside.run(&format!("{curl} http://{envoy}/metrics"))?.contains("envoy_http_downstream_rq_total"));
    for other in ["config_dump", "metrics/../config_dump", "metrics?filter=a"] {
        ensure!(outside.run(&format!("{curl} --path-as-is http://{envoy}/{other}")).is_err(), "/{other} is served");
    }
    cluster.shows("envoy status", "Agent:        connected")
}
