//! A service exported by one cluster must be reachable in another one through its ServiceImport.

use std::collections::BTreeSet;
use std::net::IpAddr;

use anyhow::{Context, Result, ensure};
use testbed::demo::{Demo, SETTLE, ask_often};
use testbed::wait_until;

const EXPORT: &str = r#"
apiVersion: multicluster.x-k8s.io/v1beta1
kind: ServiceExport
metadata: {name: offer, namespace: demo, creationTimestamp: "2026-01-01T00:00:00Z"}
"#;

const IMPORT: &str = r#"
apiVersion: multicluster.x-k8s.io/v1beta1
kind: ServiceImport
metadata: {name: offer, namespace: demo}
spec: {type: ClusterSetIP, ips: [10.97.7.7], ports: [{name: http, port: 80, protocol: TCP}]}
"#;

/// West exports a service with its pods `web`. East has no such Service.
pub(crate) fn an_exported_service_is_reached_through_its_import(demo: &mut Demo) -> Result<()> {
    let (east, west) = (demo.mesh.manifests("east")?, demo.mesh.manifests("west")?);
    let operator = demo.mesh.operators.get_mut("west").context("west has an operator")?;
    let mut words = operator.command_line().to_vec();
    words.push("--clustermesh-enable-mcs-api".to_owned());
    // Stop it regularly, so that it releases its leader lock.
    operator.stop()?;
    demo.mesh.restart_as(|parts| parts.operators.get_mut("west"), words)?;

    west.service("demo", "offer", "web", &[], &[])?;
    west.write("export.yaml", EXPORT)?;
    east.write("import.yaml", IMPORT)?;
    let address: IpAddr = "10.97.7.7".parse()?;
    let answer = |times| ask_often(demo.pod("client-a")?, address, times);
    wait_until("the pods of west answer", SETTLE, || {
        let names: BTreeSet<String> = answer(20)?.into_keys().collect();
        ensure!(names == ["web-w", "web-x"].map(str::to_owned).into(), "{names:?} answer");
        Ok(())
    })?;
    let shown = crate::documented_commands::service_imports(&demo.mesh.cluster("west")?.nodes[0].netns)?;
    ensure!(shown.contains("offer"), "{shown}");
    west.remove("export.yaml")?;
    wait_until("nobody answers", SETTLE, || {
        ensure!(answer(1).is_err(), "it is still answered");
        Ok(())
    })
}
