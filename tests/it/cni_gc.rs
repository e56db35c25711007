//! Tests the CNI commands GC, with which a container runtime removes old pods, and STATUS.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use netlink::{Namespace, Netlink};
use serde_json::{Value, json};
use testbed::{Mesh, NodePlan, PodSpec};

#[test]
fn gc_takes_what_no_runtime_knows_any_more_and_leaves_the_rest() {
    let Some(_machine) = crate::lock_machine("collected") else { return };
    let folder = tempfile::tempdir().unwrap();
    let mesh = crate::mesh(crate::plan(folder.path(), 1));
    scenario(&mut mesh.expect("the mesh comes up")).expect("GC and STATUS answer as the specification says");
}

fn scenario(mesh: &mut Mesh) -> Result<()> {
    let node = mesh.cluster("east")?.nodes[0].clone();
    for name in ["lives", "left", "late"] {
        mesh.add_pod("east", 0, PodSpec::new("default", name, "web"))?;
    }
    let by_hand = mesh.sandbox("hand")?;
    mesh.causeway(&node, &["endpoint", "add", "hand", "-l", "app=web", "--netns", &by_hand])?;
    let containers: Vec<String> =
        ["lives", "late"].iter().map(|name| Ok(mesh.pod(name)?.netns.clone())).collect::<Result<_>>()?;
    let valid = |containers: &[String]| {
        let one = |container: &String| json!({"containerID": container, "ifname": "eth0"});
        json!({"cni.dev/valid-attachments": containers.iter().map(one).collect::<Vec<_>>()})
    };

    // GC for another network lists none of these pods, but must not remove them.
    let before = endpoints(mesh, &node)?;
    ensure!(before == ["hand", "late", "left", "lives"], "{before:?}");
    call(mesh, &node, "GC", "storage", &valid(&[]))?;
    ensure!(endpoints(mesh, &node)? == before, "GC of another network removed pods of this one");

    // When an ADD is killed, it may leave only a reserved address.
    reserve(&node, "default/killed:0123:eth0")?;
    let used = reserved(&node)?;
    for _ in 0..2 {
        call(mesh, &node, "GC", "causeway", &valid(&containers))?;
        let there = endpoints(mesh, &node)?;
        ensure!(there == ["hand", "late", "lives"], "{there:?}");
        ensure!(pod_links(&node)? == 3, "the interface of the pod that is gone is still there");
    }
    // Frees the addresses of one pod and of the killed ADD, IPv4 and IPv6 each.
    ensure!(reserved(&node)? == used - 4, "{used} addresses were in use, and now {}", reserved(&node)?);
    call(mesh, &node, "STATUS", "causeway", &json!({}))?;

    // Without an agent, GC removes interfaces and tells the runtime to retry. The agent removes the rest after its
    // start.
    mesh.agents.get_mut(&node.name).context("the node has an agent")?.kill()?;
    let refused = |mesh: &Mesh, verb: &str, code: u32, conf: &Value| -> Result<()> {
        let answer = call(mesh, &node, verb, "causeway", conf);
        let text = format!("{answer:?}");
        ensure!(answer.is_err() && text.contains(&format!("\"code\":{code},")), "{verb}: {text}");
        Ok(())
    };
    refused(mesh, "STATUS", 50, &json!({}))?;
    refused(mesh, "GC", 11, &valid(&containers[..1]))?;
    ensure!(pod_links(&node)? == 2, "GC leaves interfaces while the agent is away");
    Namespace::open(&node.netns)?.enter(|| Netlink::open()?.delete_link("causeway_vxlan"))??;
    refused(mesh, "STATUS", 51, &json!({}))?;
    mesh.restart(|parts| parts.agents.get_mut(&node.name))?;
    mesh.wait_ready(&node)?;
    let there = endpoints(mesh, &node)?;
    ensure!(there == ["hand", "lives"], "{there:?}");
    call(mesh, &node, "STATUS", "causeway", &json!({})).map(drop)
}

/// Returns the names of the node's endpoints, sorted.
fn endpoints(mesh: &Mesh, node: &NodePlan) -> Result<Vec<String>> {
    let list: Vec<Value> = serde_json::from_str(&mesh.causeway(node, &["endpoint", "list", "-o", "json"])?)?;
    let name =
        |endpoint: &Value| endpoint["status"]["external-identifiers"]["k8s-pod-name"].as_str().map(str::to_owned);
    let mut names: Vec<String> = list.iter().filter_map(name).collect();
    names.sort();
    Ok(names)
}

fn pod_links(node: &NodePlan) -> Result<usize> {
    let links = Namespace::open(&node.netns)?.enter(|| Netlink::open()?.links())??;
    // The node's health endpoint is not a pod.
    Ok(links.iter().filter(|link| link.name.starts_with("lxc") && link.name != "lxc_health").count())
}

/// Calls the plugin like a runtime that supports CNI 1.1.
fn call(mesh: &Mesh, node: &NodePlan, verb: &str, network: &str, more: &Value) -> Result<String> {
    let mut conf = json!({"cniVersion": "1.1.0", "name": network, "type": "causeway-cni", "socket-path": node.socket});
    if let (Some(conf), Some(more)) = (conf.as_object_mut(), more.as_object()) {
        conf.extend(more.clone());
    }
    let mut child = Command::new("nsenter")
        .arg(format!("--net={}/{}", netlink::NETNS_DIR, node.netns))
        .arg(&mesh.binaries.cni)
        .env_clear()
        .envs([("CNI_COMMAND", verb), ("CNI_PATH", "/opt/cni/bin")])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .context("start the plugin")?;
    child.stdin.take().context("it has an input")?.write_all(conf.to_string().as_bytes())?;
    let output = child.wait_with_output()?;
    let text = String::from_utf8(output.stdout)?;
    ensure!(output.status.success(), "{text}");
    Ok(text)
}

/// Calls the agent's API and returns the response.
fn ask(node: &NodePlan, method: &str, path: &str) -> Result<Value> {
    let mut stream = UnixStream::connect(&node.socket)?;
    write!(stream, "{method} {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\ncontent-length: 0\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    let (head, body) = answer.split_once("\r\n\r\n").context("it is HTTP")?;
    ensure!(head.starts_with("HTTP/1.1 20"), "{answer}");
    Ok(serde_json::from_str(body)?)
}

fn reserve(node: &NodePlan, owner: &str) -> Result<()> {
    ask(node, "POST", &format!("/v1/ipam?owner={owner}")).map(drop)
}

/// Returns the number of reserved addresses.
fn reserved(node: &NodePlan) -> Result<usize> {
    Ok(ask(node, "GET", "/v1/ipam")?["reservations"].as_array().context("it lists addresses")?.len())
}
