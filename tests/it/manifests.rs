//! Applies manifests as users write them to a running mesh. Pods must stay protected, and policies that are not in
//! force must be reported.

use std::fmt::Write;

use anyhow::{Context, Result, ensure};
use testbed::demo::{Demo, SETTLE};
use testbed::{NodePlan, wait_until};

/// Maximum number of lines of the status, so that it fits on a terminal together with the prompt.
const SCREEN: usize = 50;

const CLOSED: &str = "apiVersion: cilium.io/v2
kind: CiliumNetworkPolicy
metadata: {name: echo, namespace: demo}
spec:
  endpointSelector: {matchLabels: {app: echo}}
  ingress:
  - fromEndpoints:
    - matchLabels: {app: nobody}
";

#[test]
fn what_is_closed_stays_closed_and_what_is_refused_is_seen() {
    let Some(_machine) = crate::lock_machine("manifests") else { return };
    let folder = tempfile::tempdir().unwrap();
    let mut demo = crate::demo(folder.path()).expect("the mesh comes up");
    broken(&mut demo).expect("a policy that breaks stays in force, after a restart too");
    refused(&demo).expect("a refused policy is named wherever people look, with the pods that are open");
    many(&demo).expect("status is one screen, however much is refused");
}

/// Returns a command's output even if it fails, because commands that find problems exit with an error.
fn says(demo: &Demo, node: &NodePlan, words: &str) -> String {
    let answer = demo.mesh.causeway(node, &words.split(' ').collect::<Vec<_>>());
    answer.unwrap_or_else(|error| format!("{error:#}"))
}

#[track_caller]
fn shown(demo: &Demo, node: &NodePlan, words: &str, parts: &[&str]) -> Result<()> {
    wait_until(words, SETTLE, || {
        let text = says(demo, node, words);
        let missing = parts.iter().find(|part| !text.contains(*part));
        ensure!(missing.is_none(), "{missing:?} is missing in:\n{text}");
        Ok(())
    })
}

fn broken(demo: &mut Demo) -> Result<()> {
    let (node, manifests) = (demo.node_of("echo-b")?.clone(), demo.mesh.manifests("east")?);
    demo.expect("client-a", "echo-b", false, true)?;
    manifests.write("echo.yaml", CLOSED)?;
    demo.expect("client-a", "echo-b", false, false)?;
    for (text, said) in [
        (CLOSED.replace("ingress:", "ingress"), "a colon is missing after \"ingress\""),
        (CLOSED.replace("fromEndpoints", "fromEndpoint"), "is fromEndpoints meant?"),
        (String::new(), "the file is empty"),
    ] {
        manifests.write("echo.yaml", &text)?;
        let cluster = demo.mesh.cluster("east")?.clone();
        demo.mesh.agents.get_mut(&node.name).context("the node has an agent")?.kill()?;
        demo.mesh.start_agent(&cluster, &node)?;
        demo.mesh.wait_ready(&node)?;
        shown(demo, &node, "status", &["k8s/echo.yaml", said, "in force"])?;
        demo.expect("client-a", "echo-b", false, false).with_context(|| format!("with {text:?}"))?;
    }
    manifests.remove("echo.yaml")?;
    demo.expect("client-a", "echo-b", false, true)
}

fn refused(demo: &Demo) -> Result<()> {
    let (node, manifests) = (demo.node_of("echo-b")?, demo.mesh.manifests("east")?);
    let kind = "apiVersion: networking.k8s.io/v1\nkind: NetworkPolicy\n";
    let rest = "metadata: {name: echo, namespace: demo}\nspec: {podSelector: {matchLabels: {app: echo}}, ingres: []}\n";
    manifests.write("np.yaml", &format!("{kind}{rest}"))?;
    let parts = ["NetworkPolicy demo/echo", "np.yaml:4", "is ingress meant?"];
    shown(demo, node, "status", &[&parts[..], &["open without it on this node: ingress of demo/echo-b"]].concat())?;
    shown(demo, node, "policy get", &parts)?;
    shown(demo, node, "policy explain demo/client-a demo/echo-b 8080", &parts)?;
    manifests.remove("np.yaml")
}

fn many(demo: &Demo) -> Result<()> {
    let (node, manifests) = (demo.node_of("echo-b")?, demo.mesh.manifests("east")?);
    let mut text = String::new();
    for number in 0..500 {
        let head = format!(
            "---\napiVersion: cilium.io/v2\nkind: CiliumNetworkPolicy\nmetadata: {{name: shelf-{number}, namespace: demo}}\n"
        );
        writeln!(text, "{head}spec: {{endpointSelector: {{}}, ingress: [{{fromEndpoint: [{{}}]}}]}}")?;
    }
    manifests.write("shelves.yaml", &text)?;
    shown(demo, node, "status", &["500", "is fromEndpoints meant?"])?;
    let status = says(demo, node, "status");
    ensure!(status.lines().count() <= SCREEN && status.len() < 8_000, "more than a screen:\n{status}");
    let brief = says(demo, node, "status --brief");
    ensure!(brief.len() < 600, "more than a line: {brief}");
    let all = says(demo, node, "status --verbose");
    ensure!(all.contains("shelf-499") && all.contains("shelf-0"), "--verbose has each");
    manifests.remove("shelves.yaml")
}
