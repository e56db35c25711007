//! Rules with `authentication`, within a cluster and between two, judged by which connections come about.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::{Authority, Mesh, Plan, PodSpec, authority_file, wait_until};

use super::peer::{PORT, Peer};
use crate::traffic::drops::Reason;

const CONVERGE: Duration = Duration::from_secs(60);

struct Scene {
    mesh: Mesh,
    server: Peer,
    /// On the server's node, on another one, and in another cluster.
    clients: [Peer; 3],
}

#[test]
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
    agent_flags
        .extend(["--enable-hubble", "--kube-proxy-replacement", "--cgroup-root=/nonexistent"].map(str::to_owned));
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
    scene.has_flow("DROPPED", "TEST_ALWAYS_FAIL")?;
    let exception =
        json!({"toPorts": [{"ports": [{"port": PORT.to_string()}]}], "authentication": {"mode": "disabled"}});
    scene.require(&json!([rule("test-always-fail"), exception]))?;
    scene.expect([true; 3]).context("a more specific rule disables it")?;
    scene.require(&json!([rule("test-always-fail"), {"toPorts": exception["toPorts"]}]))?;
    scene.expect([false; 3]).context("a more specific rule inherits it")?;
    scene.require(&json!([rule("required")]))?;
    scene.expect([true; 3]).context("required")?;
    scene.has_flow("FORWARDED", "SPIRE")?;
    a_new_pod_of_a_known_pair_loses_no_packet(&mut scene)?;
    a_node_port_lends_no_proof(&scene)?;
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
    a_cluster_has_an_authority_of_its_own(&mut scene, folder, &authority_file(&pki))?;
    let output = scene.causeway(&["connectivity", "test", "--test", "echo-ingress-.*auth"])?;
    ensure!(!output.contains("mesh-auth-mutual-enabled") && output.contains("mutual-auth-spiffe"), "{output}");
    Ok(())
}

/// Its node uses the certificate that it has for Hubble. Each side has the other's authority in the client file.
fn a_cluster_has_an_authority_of_its_own(scene: &mut Scene, folder: &Path, of_east: &Path) -> Result<()> {
    let pki = folder.join("of-west");
    let (cert, key) =
        Authority::new(&pki, Vec::new())?.issue_for("west", vec!["*.west.hubble-grpc.cilium.io".into()])?;
    let files = [("cert-file", cert), ("key-file", key), ("client-ca-files", authority_file(&pki))];
    let mut flags = Vec::from(files.map(|(name, file)| format!("--hubble-tls-{name}={}", file.display())));
    flags.push("--mesh-auth-mutual-enabled".to_owned());
    let trust = |scene: &Scene, node: &str, cluster: &str, authority: &Path| {
        let words = scene.mesh.agents[node].command_line();
        let folder = words.iter().find_map(|word| word.strip_prefix("--clustermesh-config="));
        let file = Path::new(folder.context("the agent has client files")?).join(cluster);
        let text = format!("{}\ntrusted-ca-file: {}\n", std::fs::read_to_string(&file)?, authority.display());
        anyhow::Ok(std::fs::write(file, text)?)
    };
    trust(scene, "west-1", "east", of_east)?;
    scene.restart_without("west-1", |word| word.starts_with("--mesh-auth"), flags)?;
    scene.restart("east-1", None)?;
    scene.expect([true, true, false]).context("an authority that east does not know")?;
    trust(scene, "east-1", "west", &authority_file(&pki))?;
    scene.expect([true; 3]).context("the authority of the client file")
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

/// Regression: a client of any node passed with the proof of the node whose port it used.
fn a_node_port_lends_no_proof(scene: &Scene) -> Result<()> {
    const NODE_PORT: u16 = 30_080;
    let ports = json!([{"port": 80, "targetPort": PORT, "nodePort": NODE_PORT}]);
    let spec = json!({"type": "NodePort", "selector": {"app": "server"}, "ports": ports});
    let metadata = json!({"namespace": "demo", "name": "server"});
    let service = json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec});
    scene.mesh.manifests("east")?.write("service.yaml", &service.to_string())?;
    let ([near, far, _], at) = (&scene.clients, (scene.mesh.node("east-2")?.ipv4, NODE_PORT).into());
    wait_until("the port's own node has a proof", CONVERGE, || far.connect(at)?.echo())?;
    near.is_dropped(at, Reason::NotAuthenticated)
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
                if passes { client.connect(to)?.echo() } else { client.is_dropped(to, Reason::NotAuthenticated) }
            })?;
        }
        Ok(())
    }

    /// Restarts an agent, with these flags in place of those for its certificate.
    fn restart(&mut self, node: &str, flags: Option<Vec<String>>) -> Result<()> {
        let pair = |word: &str| word.starts_with("--mesh-auth") && !word.starts_with("--mesh-auth-ca");
        self.restart_without(node, |word| flags.is_some() && pair(word), flags.clone().unwrap_or_default())
    }

    fn restart_without(&mut self, node: &str, is_old: impl Fn(&str) -> bool, flags: Vec<String>) -> Result<()> {
        let agent = self.mesh.agents.get_mut(node).context("an agent")?;
        let words = agent.command_line().iter().filter(|word| !is_old(word)).cloned().chain(flags).collect();
        agent.stop()?;
        self.mesh.restart_agent_as(node, words)?;
        self.mesh.wait_ready(&self.mesh.node(node)?.clone())
    }

    fn causeway(&self, words: &[&str]) -> Result<String> {
        self.mesh.causeway(self.mesh.node("east-1")?, words)
    }

    fn has_flow(&self, verdict: &str, kind: &str) -> Result<()> {
        let socket = self.mesh.node("east-1")?.socket.with_file_name("hubble.sock");
        let server = format!("--server=unix://{}", socket.display());
        wait_until("a flow names the kind of proof", CONVERGE, || {
            let text = self.causeway(&["hubble", "observe", &server, "-t", "policy-verdict", "--verdict", verdict])?;
            ensure!(text.contains(&format!("Auth: {kind}")), "{text}");
            Ok(())
        })
    }

    fn dropped(&self) -> Result<f64> {
        super::encryption::drops(&self.mesh, "east-1", "Authentication required")
    }
}
