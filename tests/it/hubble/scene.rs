//! Two meshed clusters whose agents record flows, three pods, and a relay. West shows its flows to east, but not east to west.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use serde_json::Value;
use testbed::demo::SETTLE;
use testbed::{Cgroup, Mesh, Plan, PodSpec, Process, wait_until};

use crate::traffic::peer::{PORT, Peer};

/// Flows that an agent keeps in memory.
pub(super) const CAPACITY: usize = 1023;

pub(super) struct Scene {
    /// On east-1, east-2 and west-1. Each has its name as the label `app`.
    pub(super) client: Peer,
    pub(super) web: Peer,
    pub(super) db: Peer,
    pub(super) outside: Peer,
    pub(super) mesh: Mesh,
    pub(super) folder: tempfile::TempDir,
    _cgroup: Cgroup,
}

impl Scene {
    pub(super) fn start() -> Result<Self> {
        let folder = tempfile::tempdir()?;
        issue_certificates(folder.path())?;
        let cgroup = Cgroup::enter()?;
        let flags = format!(
            "--enable-hubble --hubble-listen-address=:4244 --hubble-allow-clusters=east --hubble-event-buffer-capacity={CAPACITY} \
             --hubble-tls-cert-file={0}/tls.crt --hubble-tls-key-file={0}/tls.key --hubble-tls-client-ca-files={0}/ca.crt \
             --enable-ipv4-masquerade --ipv4-native-routing-cidr=10.0.0.0/8 --kube-proxy-replacement --cgroup-root={1}",
            folder.path().display(),
            cgroup.path().display()
        );
        let agent_flags = flags.split(' ').map(str::to_owned).collect();
        let mut mesh = crate::mesh(Plan { agent_flags, ..crate::plan(folder.path(), 2) })?;
        let mut pod = |cluster, node, name| {
            let pod = mesh.add_pod(cluster, node, PodSpec::new("demo", name, name))?;
            Peer::start(name, &pod.netns, [pod.ip(false), pod.ip(true)])
        };
        let (client, web, db) = (pod("east", 0, "client")?, pod("east", 1, "web")?, pod("west", 0, "db")?);
        let east = mesh.cluster("east")?;
        let outside = Peer::start("outside", &east.store_netns, [east.store_ip.into(); 2])?;
        for (to, ipv6) in [&web, &db].into_iter().flat_map(|to| [(to, false), (to, true)]) {
            wait_until("the nodes know each other's pods", SETTLE * 2, || client.connect(to.at(ipv6, PORT)))?;
        }
        let mut scene = Self { client, web, db, outside, mesh, folder, _cgroup: cgroup };
        let relay = scene.start_relay("east-1", &[&scene.binary(), "hubble", "relay"])?;
        scene.mesh.stand_ins.insert("relay".to_owned(), relay);
        scene.shows("status", "Connected Nodes: 4/4")?;
        Ok(scene)
    }

    pub(super) fn binary(&self) -> String {
        self.mesh.binaries.causeway.display().to_string()
    }

    pub(super) fn file(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// The time, as `--since` takes it.
    pub(super) fn now(&self) -> Result<String> {
        Ok(self.client.run("date -u +%Y-%m-%dT%H:%M:%S.%NZ")?.trim().to_owned())
    }

    /// Starts an agent again, with further flags.
    pub(super) fn restart_agent(&mut self, node: &str, flags: &[String]) -> Result<()> {
        let words = [self.agent(node)?.command_line(), flags].concat();
        self.agent(node)?.stop()?;
        self.mesh.restart_agent_as(node, words)?;
        self.mesh.wait_ready(&self.mesh.node(node)?.clone())
    }

    /// The address of an agent's own socket.
    pub(super) fn socket(&self, node: &str) -> Result<String> {
        Ok(format!("unix://{}", self.mesh.node(node)?.socket.with_file_name("hubble.sock").display()))
    }

    /// Starts a relay, ours or Cilium's, beside an agent.
    pub(super) fn start_relay(&mut self, node: &str, command: &[&str]) -> Result<Process> {
        let flags = format!(
            "--peer-service={} --disable-server-tls --retry-timeout=1s --tls-hubble-server-ca-files={1}/ca.crt \
             --tls-hubble-client-cert-file={1}/tls.crt --tls-hubble-client-key-file={1}/tls.key",
            self.socket(node)?,
            self.folder.path().display()
        );
        self.spawn(node, "relay.log", &[command, &flags.split(' ').collect::<Vec<_>>()].concat())
    }

    /// Starts a process on a node. What it prints goes to the file `NODE-LOG`.
    pub(super) fn spawn(&mut self, node: &str, log: &str, words: &[&str]) -> Result<Process> {
        let (netns, words) = (self.mesh.node(node)?.netns.clone(), words.iter().map(ToString::to_string));
        self.mesh.spawn(log, &netns, &self.file(&format!("{node}-{log}")), &words.collect::<Vec<_>>())
    }

    pub(super) fn agent(&mut self, node: &str) -> Result<&mut Process> {
        self.mesh.agents.get_mut(node).context("the node has an agent")
    }

    /// Runs `causeway hubble` on east-1, where the relay is.
    pub(super) fn hubble(&self, line: &str) -> Result<String> {
        self.hubble_on("east-1", line)
    }

    /// Warnings are part of the text.
    pub(super) fn hubble_on(&self, node: &str, line: &str) -> Result<String> {
        testbed::run(&self.mesh.node(node)?.netns, &["sh", "-c", &format!("{} hubble {line} 2>&1", self.binary())])
    }

    pub(super) fn shows(&self, line: &str, part: &str) -> Result<String> {
        wait_until(&format!("`hubble {line}` shows {part:?}"), SETTLE * 2, || {
            let text = self.hubble(line)?;
            ensure!(text.contains(part), "{text}");
            Ok(text)
        })
    }

    /// The recorded flows that match the flags.
    pub(super) fn flows(&self, flags: &str) -> Result<Vec<Value>> {
        let text = self.hubble(&format!("observe -s -o json {flags}"))?;
        let lines = text.lines().map(|line| serde_json::from_str::<Value>(line).with_context(|| line.to_owned()));
        let flows = lines.map(|line| Ok(line?["flow"].take())).collect::<Result<Vec<_>>>()?;
        Ok(flows.into_iter().filter(Value::is_object).collect())
    }

    /// Waits for a flow that matches the flags, and has all that `expected` has.
    pub(super) fn flow(&self, flags: &str, expected: &Value) -> Result<Value> {
        wait_until(&format!("a flow with {flags} is like {expected}"), SETTLE, || {
            let flows = self.flows(flags)?;
            let last = flows.last().map(ToString::to_string).unwrap_or_default();
            flows.into_iter().rfind(|flow| has(flow, expected)).with_context(|| format!("the last is {last}"))
        })
    }
}

/// Whether a value has all fields of another. Lists must be equally long.
fn has(value: &Value, expected: &Value) -> bool {
    match (value, expected) {
        (_, Value::Object(fields)) => fields.iter().all(|(name, field)| has(&value[name], field)),
        (Value::Array(items), Value::Array(wanted)) => {
            items.len() == wanted.len() && items.iter().zip(wanted).all(|(item, wanted)| has(item, wanted))
        }
        _ => value == expected,
    }
}

/// Writes a new authority, and a certificate for all nodes and relays.
pub(super) fn issue_certificates(folder: &Path) -> Result<()> {
    let mut authority = CertificateParams::default();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    authority.distinguished_name.push(rcgen::DnType::CommonName, "authority");
    let (authority, key) = (CertifiedIssuer::self_signed(authority, KeyPair::generate()?)?, KeyPair::generate()?);
    let names = ["east", "west"].map(|cluster| format!("*.{cluster}.hubble-grpc.cilium.io"));
    let certificate = CertificateParams::new(names)?.signed_by(&key, &authority)?;
    for (name, text) in [("ca.crt", authority.pem()), ("tls.crt", certificate.pem()), ("tls.key", key.serialize_pem())]
    {
        fs::write(folder.join(name), text)?;
        fs::set_permissions(folder.join(name), fs::Permissions::from_mode(0o600))?;
    }
    Ok(())
}
