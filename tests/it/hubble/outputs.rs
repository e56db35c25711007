//! Exported files and metrics, and the files that configure them.

use std::fs;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::demo::SETTLE;
use testbed::wait_until;

use super::Scene;
use super::scene::CAPACITY;
use crate::traffic::peer::PORT;

const METRICS: &str = "metrics:
- name: tcp
  contextOptions: [{name: sourceContext, values: [pod]}, {name: labelsContext, values: [destination_namespace]}]
- {name: port-distribution}
";

pub(super) fn follow_their_files(scene: &mut Scene) -> Result<()> {
    let [fixed, logs, later, metrics] =
        ["fixed.log", "logs.yaml", "later.log", "metrics.yaml"].map(|name| scene.file(name));
    fs::write(&metrics, METRICS)?;
    let flags = [
        format!("--hubble-export-file-path={}", fixed.display()),
        r#"--hubble-export-allowlist={"destination_pod":["demo/web"],"tcp_flags":[{"SYN":true}]}"#.to_owned(),
        "--hubble-export-fieldmask=source.pod_name,verdict".to_owned(),
        format!("--hubble-flowlogs-config-path={}", logs.display()),
        format!("--hubble-dynamic-metrics-config-path={}", metrics.display()),
        "--hubble-metrics-server=127.0.0.1:9965".to_owned(),
        "--hubble-metrics-max-series=20".to_owned(),
    ];
    scene.restart_agent("east-1", &flags)?;
    let node = scene.mesh.node("east-1")?;
    let after_traffic = |what: &str, look: &dyn Fn() -> Result<()>| {
        wait_until(what, SETTLE, || scene.client.connect(scene.web.at(false, PORT)).and_then(|_| look()))
    };
    after_traffic("the file has only what was asked for", &|| {
        let flows = fs::read_to_string(&fixed)?.lines().map(serde_json::from_str).collect::<Result<Vec<Value>, _>>()?;
        let expected = json!({"source": {"pod_name": "client"}, "verdict": "FORWARDED"});
        ensure!(!flows.is_empty() && flows.iter().all(|line| line["flow"] == expected), "{flows:?}");
        Ok(())
    })?;

    let exporter = json!({"name": "later", "filePath": later, "includeFilters": [{"source_pod": ["demo/web"]}]});
    fs::write(&logs, json!({"flowLogs": [exporter]}).to_string())?;
    after_traffic("the new exporter writes", &|| {
        let text = scene.hubble(&format!("observe --input-file {}", later.display()))?;
        ensure!(text.contains("<- demo/web:8080"), "{text}");
        Ok(())
    })?;
    fs::write(&logs, "flowLogs: [{name: later, filPath: x}]")?;
    after_traffic("the mistake is named", &|| {
        let status = scene.mesh.causeway(node, &["status"])?;
        ensure!(status.contains("the exporters stay as they were") && status.contains("filPath"), "{status}");
        Ok(())
    })?;
    // cilium/cilium#44725: an export dried up after the ring had overflowed.
    super::history::flood(scene, 40_000, 3 * CAPACITY as u16)?;
    scene.flow(&format!("--to-port {}", 39_999 + 3 * CAPACITY), &json!({"node_name": "east/east-1"}))?;
    let after_flood = scene.now()?;
    after_traffic("the exporter writes flows from after the flood", &|| {
        let text = scene.hubble(&format!("observe --input-file {} --since {after_flood}", later.display()))?;
        ensure!(text.contains("<- demo/web:8080"), "{text}");
        Ok(())
    })?;

    let page = || testbed::http::get(&node.netns, ([127, 0, 0, 1], 9965).into(), "/metrics");
    let syn = r#"hubble_tcp_flags_total{destination_namespace="demo",family="IPv4",flag="SYN",source="demo/client"}"#;
    page()?.find(syn).with_context(|| page().unwrap_or_default())?;
    (7100..7150).try_for_each(|port| anyhow::Ok(scene.client.udp(scene.web.at(false, port))?.send(b"x").map(drop)?))?;
    after_traffic("the series stop at their limit", &|| {
        let page = page()?;
        ensure!(page.lines().filter(|line| line.starts_with("hubble_port_distribution_total")).count() == 20, "{page}");
        Ok(())
    })?;
    fs::write(&metrics, "metrics: [{name: flow}, {name: httpV2}]")?;
    after_traffic("other metrics take their place", &|| {
        let page = page()?;
        ensure!(page.contains("hubble_flows_processed_total{") && !page.contains("hubble_tcp_flags"), "{page}");
        let status = scene.mesh.causeway(node, &["status"])?;
        ensure!(status.contains("the metric httpV2 stays empty"), "{status}");
        Ok(())
    })
}
