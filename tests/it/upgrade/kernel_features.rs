//! Agents with what not every kernel has: IPsec, Geneve, netkit and the bandwidth manager. An emulator is too slow for whole hosts.

use std::path::Path as FilePath;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::{Binaries, Mesh, Plan, PodSpec, Wiretap, wait_until};

use super::probes::Kind::{Forbidden, OnlyTcp, Plain};
use super::probes::{Path, Probes};
use super::release::V0_3;
use crate::released;
use crate::steps::Steps;
use crate::traffic::encryption::{CONVERGE, write_ipsec_key};
use crate::traffic::kernel_features::{has_netkit, rate};
use crate::traffic::peer::{PORT, Peer};

/// Bits a second.
const LIMIT: u32 = 1_000_000;

struct Scene {
    /// They end before the mesh does.
    probes: Probes,
    wiretap: Option<Wiretap>,
    client: Arc<Peer>,
    limited: Arc<Peer>,
    far: Arc<Peer>,
    mesh: Mesh,
    _folder: tempfile::TempDir,
}

#[test]
#[ignore = "needs --guest: a kernel with ESP, Geneve and fq, and release 0.3.0"]
fn in_guest_from_0_3() {
    let today = || Binaries::beside_us().map(|binaries| binaries.causeway);
    let release = || V0_3.folder().map(|folder| folder.join("causeway"));
    Steps::on(Scene::start)
        .stage_mut("the first node", |scene| scene.replace_agent("east-1", &today()?))
        .stage_mut("the other", |scene| scene.replace_agent("east-2", &today()?))
        .stage_mut("the first back", |scene| scene.replace_agent("east-1", &release()?))
        .stage_mut("the other back", |scene| scene.replace_agent("east-2", &release()?))
        .run();
}

impl Scene {
    fn start() -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let mut mesh = start_mesh(folder.path())?;
        let mut pod = |node, name, runtime_config: Value| {
            let pod = mesh.add_pod("east", node, PodSpec { runtime_config, ..PodSpec::new("demo", name, name) })?;
            Peer::start(name, &pod.netns, [pod.ip(false), pod.ip(true)]).map(Arc::new)
        };
        let client = pod(0, "client", Value::Null)?;
        let limited = pod(0, "limited", json!({"bandwidth": {"ingressRate": LIMIT, "egressRate": LIMIT}}))?;
        let far = pod(1, "far", Value::Null)?;
        let closed = pod(1, "closed", Value::Null)?;
        ensure!(
            client.run("ip -details link show eth0")?.contains("netkit") == has_netkit(),
            "the wrong kind of device"
        );

        let manifests = mesh.manifests("east")?;
        manifests.service("demo", "client", "client", &["10.96.0.1".to_owned()], &[])?;
        let policy = json!({"endpointSelector": {"matchLabels": {"app": "closed"}}, "ingress": [{}]});
        manifests.policy("demo", "closed", &policy)?;
        let probes = Probes::start(vec![
            Path::new("a pod of the other node", &client, far.at(false, PORT), Plain),
            Path::new("a pod of the other node by IPv6", &far, client.at(true, PORT), Plain),
            Path::new("a Service", &closed, "10.96.0.1:80".parse()?, OnlyTcp),
            Path::new("a closed pod", &client, closed.at(false, PORT), Forbidden),
        ])?;
        wait_until("the nodes encrypt", CONVERGE, || {
            let wiretap = Wiretap::start(&mesh.plan)?;
            probes.expect_only("the start", |_| true)?;
            wiretap.stop()?.check_encrypted()
        })?;
        if std::env::var_os(released::WRITE).is_some() {
            released::print_limits(mesh.node("east-1")?);
        }
        let wiretap = Some(Wiretap::start(&mesh.plan)?);
        let mut scene = Self { probes, wiretap, client, limited, far, mesh, _folder: folder };
        scene.check("the time before the upgrade")?;
        Ok(scene)
    }

    fn replace_agent(&mut self, node: &str, program: &FilePath) -> Result<()> {
        let agent = self.mesh.agents.get_mut(node).context("the node has an agent")?;
        let mut words = agent.command_line().to_vec();
        words[0] = program.display().to_string();
        agent.stop()?;
        self.mesh.restart_agent_as(node, words)?;
        self.mesh.wait_ready(&self.mesh.node(node)?.clone())?;
        self.check(&format!("the change of {node}"))
    }

    /// Since the last check, nothing has been lost and nothing in the clear. The limit holds.
    fn check(&mut self, during: &str) -> Result<()> {
        self.probes.expect_no_fault(during)?;
        let wiretap = self.wiretap.replace(Wiretap::start(&self.mesh.plan)?);
        wiretap.context("a capture runs")?.stop()?.check_encrypted()?;
        let share = |from| anyhow::Ok(rate(from, &self.far)? / f64::from(LIMIT));
        let free = share(&self.client)?;
        let limited = share(&self.limited)?;
        println!("of the limit: {limited:.3} with it, {free:.3} without");
        ensure!(free > 1.5, "the machine is too slow to prove anything: {free}");
        ensure!(limited < 1.15, "the pod sends {limited} of its limit");
        Ok(())
    }
}

fn start_mesh(folder: &FilePath) -> Result<Mesh> {
    let keys = folder.join("keys");
    write_ipsec_key(&keys, 1)?;
    let flags = [
        "--enable-ipsec",
        &format!("--ipsec-key-file={}", keys.display()),
        "--tunnel-protocol=geneve",
        "--datapath-mode=netkit",
        "--enable-bandwidth-manager",
    ];
    let usual = crate::plan(folder, 1);
    let clusters = Plan::of_one_cluster(&usual.run_id, folder, 2).clusters;
    let plan = Plan { agent_flags: flags.map(str::to_owned).into(), clusters, ..usual };
    let binaries = Binaries { causeway: V0_3.folder()?.join("causeway"), cni: V0_3.folder()?.join("causeway-cni") };
    let mesh = Mesh::start(plan, binaries, &crate::ledger(folder), |line| println!("{line}"))?;
    // Over veth, the capture would share the pages in which IPsec decrypts.
    for node in &mesh.cluster("east")?.nodes {
        testbed::run(&node.netns, &["ethtool", "-K", "eth0", "sg", "off"])?;
    }
    Ok(mesh)
}
