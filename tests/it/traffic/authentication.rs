//! Rules with `authentication`, within a cluster and between two, judged by which connections come about.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::{Authority, Mesh, Plan, PodSpec, authority_file, wait_until};

use super::peer::{PORT, Peer};

const CONVERGE: Duration = Duration::from_secs(60);

struct Scene {
    mesh: Mesh,
    server: Peer,
    /// On the server's node, on another one, and in another cluster.
    clients: [Peer; 3],
}

#[test]
#[ignore = "needs --long: a mesh of its own"]
fn pods_pass_only_when_their_node_has_proved_their_identity() {
    let Some(_machine) = crate::lock_machine("authentication") else { return };
    let folder = tempfile::tempdir().expect("a folder");
    run(folder.path()).unwrap_or_else(|error| panic!("{error:#}"));
}

fn run(folder: &Path) -> Result<()> {
    let pki = folder.join("nodes");
    let names = ["east", "west"].map(|cluster| format!("*.{cluster}.hubble-grpc.cilium.io"));
    let authority = Authority::new(&pki, Vec::new())?;
    let mut agent_flags = flags(authority.issue_for("all", names.to_vec())?);
    agent_flags.push(format!("--mesh-auth-ca-file={}", authority_file(&pki).display()));
    let mut plan = Plan { agent_flags, ..crate::plan(folder, 2) };
    plan.clusters[1].nodes.truncate(1);
    let mut mesh = crate::mesh(plan)?;
    mesh.keep_files();
    let server = pod(&mut mesh, "east", 0, "server", "server")?;
    let mut client = |cluster, node, name| pod(&mut mesh, cluster, node, name, "client");
    let clients = [client("east", 0, "near")?, client("east", 1, "far")?, client("west", 0, "remote")?];
    let mut scene = Scene { mesh, server, clients };

    scene.require(&json!([rule("test-always-fail")]))?;
    scene.expect([false; 3]).context("test-always-fail")?;
    let exception =
        json!({"toPorts": [{"ports": [{"port": PORT.to_string()}]}], "authentication": {"mode": "disabled"}});
    scene.require(&json!([rule("test-always-fail"), exception]))?;
    scene.expect([true; 3]).context("a more specific rule disables it")?;
    scene.require(&json!([rule("test-always-fail"), {"toPorts": exception["toPorts"]}]))?;
    scene.expect([false; 3]).context("a more specific rule inherits it")?;
    scene.require(&json!([rule("required")]))?;
    scene.expect([true; 3]).context("required")?;
    a_new_pod_of_a_known_pair_loses_no_packet(&mut scene)?;
    proofs_outlive_agents(&mut scene)?;

    let stranger = Authority::new(&folder.join("stranger"), Vec::new())?;
    let wrong = [
        ("BadSignature", stranger.issue_for("west", names.to_vec())?),
        ("not valid for name", authority.issue_for("east", names[..1].to_vec())?),
    ];
    for (why, pair) in wrong {
        scene.restart("west-1", Some(flags(pair)))?;
        scene.restart("east-1", None)?;
        scene.expect([true, true, false]).context(why)?;
        wait_until("an alarm says why", CONVERGE, || {
            let status = scene.causeway(&["status", "--verbose"]).unwrap_or_else(|error| format!("{error:#}"));
            ensure!(status.contains("are not authenticated") && status.contains(why), "{status}");
            Ok(())
        })?;
    }
    scene.restart("west-1", Some(flags(authority.issue_for("west", names[1..].to_vec())?)))?;
    scene.expect([true; 3]).context("with the right certificate again")?;
    let output = scene.causeway(&["connectivity", "test", "--test", "echo-ingress-.*auth"])?;
    ensure!(!output.contains("mesh-auth-mutual-enabled") && output.contains("mutual-auth-spiffe"), "{output}");
    Ok(())
}

/// Cilium drops the first packet of every pair.
fn a_new_pod_of_a_known_pair_loses_no_packet(scene: &mut Scene) -> Result<()> {
    let before = scene.dropped()?;
    ensure!(before > 0.0, "drops are not counted");
    let new = pod(&mut scene.mesh, "east", 1, "new", "client")?;
    new.exchange(scene.server.at(false, PORT))?;
    ensure!(scene.dropped()? == before, "a packet was dropped");
    Ok(())
}

fn proofs_outlive_agents(scene: &mut Scene) -> Result<()> {
    scene.mesh.agents.get_mut("east-2").context("an agent")?.kill()?;
    scene.restart("east-1", None)?;
    scene.clients[1].exchange(scene.server.at(true, PORT))?;
    let proofs = scene.causeway(&["bpf", "auth", "list"])?;
    ensure!(proofs.matches("identity=").count() == 2, "{proofs}");
    scene.mesh.restart(|parts| parts.agents.get_mut("east-2"))?;
    scene.mesh.wait_ready(&scene.mesh.node("east-2")?.clone())
}

fn flags((cert, key): (PathBuf, PathBuf)) -> Vec<String> {
    let files =
        [format!("--mesh-auth-cert-file={}", cert.display()), format!("--mesh-auth-key-file={}", key.display())];
    [&["--mesh-auth-mutual-enabled".to_owned()][..], &files].concat()
}

fn rule(mode: &str) -> Value {
    let any_cluster = json!([{"key": "io.cilium.k8s.policy.cluster", "operator": "Exists"}]);
    json!({"fromEndpoints": [{"matchLabels": {"app": "client"}, "matchExpressions": any_cluster}], "authentication": {"mode": mode}})
}

fn pod(mesh: &mut Mesh, cluster: &str, node: usize, name: &'static str, app: &str) -> Result<Peer> {
    let pod = mesh.add_pod(cluster, node, PodSpec::new("demo", name, app))?;
    Peer::start(name, &pod.netns, [pod.ip(false), pod.ip(true)])
}

impl Scene {
    fn require(&self, ingress: &Value) -> Result<()> {
        let spec = json!({"endpointSelector": {"matchLabels": {"app": "server"}}, "ingress": ingress});
        let metadata = json!({"namespace": "demo", "name": "server"});
        let policy =
            json!({"apiVersion": "cilium.io/v2", "kind": "CiliumNetworkPolicy", "metadata": metadata, "spec": spec});
        self.mesh.manifests("east")?.write("policy.yaml", &policy.to_string())
    }

    fn expect(&self, passes: [bool; 3]) -> Result<()> {
        for ((client, passes), ipv6) in self.clients.iter().zip(passes).flat_map(|it| [(it, false), (it, true)]) {
            let to = self.server.at(ipv6, PORT);
            wait_until(&format!("from {}: {passes}", client.ip(ipv6)), CONVERGE, || {
                if passes { client.connect(to)?.echo() } else { client.is_dropped(to) }
            })?;
        }
        Ok(())
    }

    /// Restarts an agent, with these flags in place of those for its certificate.
    fn restart(&mut self, node: &str, flags: Option<Vec<String>>) -> Result<()> {
        let agent = self.mesh.agents.get_mut(node).context("an agent")?;
        let mut words = agent.command_line().to_vec();
        if let Some(flags) = flags {
            words.retain(|word| !word.starts_with("--mesh-auth") || word.starts_with("--mesh-auth-ca"));
            words.extend(flags);
        }
        agent.stop()?;
        self.mesh.restart_agent_as(node, words)?;
        self.mesh.wait_ready(&self.mesh.node(node)?.clone())
    }

    fn causeway(&self, words: &[&str]) -> Result<String> {
        self.mesh.causeway(self.mesh.node("east-1")?, words)
    }

    fn dropped(&self) -> Result<f64> {
        super::encryption::drops(&self.mesh, "east-1", "Authentication required")
    }
}
