//! Tests `causeway endpoint add` on hosts without Kubernetes and without a container runtime. Policy must apply to the
//! given labels.

use std::fs::Permissions;
use std::io::Read;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use netlink::Namespace;
use serde_json::{Value, json};
use testbed::demo::SETTLE;
use testbed::{Mesh, NodePlan, wait_until};

const PORT: u16 = 8080;
const SERVICE: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 96, 0, 77));

#[test]
fn endpoints_without_pod_objects_have_the_identity_of_their_labels() {
    let Some(_machine) = crate::lock_machine("plain-host") else { return };
    let folder = tempfile::tempdir().unwrap();
    let mesh = crate::mesh(crate::plan(folder.path(), 1));
    scenario(&mut mesh.expect("the mesh comes up")).expect("endpoints without Pod objects work");
}

fn scenario(mesh: &mut Mesh) -> Result<()> {
    let nodes = mesh.cluster("east")?.nodes.clone();
    let (here, there) = (&nodes[0], &nodes[1]);
    // The mesh's store accepts writes from any client that can reach it. This causes an alarm, but does not make the
    // node degraded, so its probes still succeed.
    wait_until("a store that pods could write to is an alarm", SETTLE, || {
        let status = mesh.causeway(here, &["status"])?;
        let alarm = status.lines().find(|line| line.contains("pods included, can write to the store"));
        ensure!(
            alarm.is_some_and(|line| line.contains("`causeway kvstore serve --listen-client-urls=https")),
            "{status}"
        );
        Ok(())
    })?;
    let web = Endpoint::add(mesh, here, "web", &["--label=app=web", "--label=tier=db", "--port-name=http=8080"])?;
    let client = Endpoint::add(mesh, there, "client", &["--label=app=client"])?;
    let intruder = Endpoint::add(mesh, there, "intruder", &["--label=app=intruder"])?;
    let ports = json!([{"ports": [{"port": PORT.to_string(), "protocol": "TCP"}]}]);
    let from = json!([{"fromEndpoints": [{"matchLabels": {"app": "client"}}], "toPorts": ports}]);
    let selector = json!({"matchLabels": {"app": "web", "tier": "db"}});
    mesh.manifests("east")?.policy("default", "web", &json!({"endpointSelector": selector, "ingress": from}))?;
    let _server = web.serve()?;
    wait_until("policy selects by labels from CNI", SETTLE, || {
        ensure!(client.reaches(&web)?, "the client does not reach the server");
        ensure!(!intruder.reaches(&web)?, "the intruder reaches the server");
        Ok(())
    })?;
    let port = json!({"port": 80, "targetPort": "http", "protocol": "TCP"});
    mesh.manifests("east")?.service_with_ports("default", "web", "web", &[SERVICE.to_string()], &[], &[port])?;
    wait_until("a Service finds the port by the endpoint's name for it", SETTLE, || {
        ensure!(client.connects((SERVICE, 80).into())?, "the Service does not answer");
        Ok(())
    })?;

    // A pod with the same labels from a Pod object must have the same identity, and a restart must not change it.
    let labels = [("app", "web"), ("tier", "db")].map(|(key, value)| (key.to_owned(), value.to_owned()));
    mesh.manifests("east")?.pod("default", "twin", &labels.into())?;
    let twin = Endpoint::add(mesh, there, "twin", &[])?;
    let identity = web.show(mesh, here)?["status"]["identity"].clone();
    let of_twin = twin.show(mesh, there)?["status"]["identity"].clone();
    ensure!(identity == of_twin, "from CNI {identity}, from a Pod object {of_twin}");
    mesh.agents.get_mut(&here.name).context("the node has an agent")?.kill()?;
    // The permissions that earlier releases set.
    let directories = [&here.state_dir, &here.lib_dir];
    for directory in directories {
        std::fs::set_permissions(directory, Permissions::from_mode(0o755))?;
    }
    mesh.restart(|parts| parts.agents.get_mut(&here.name))?;
    mesh.wait_ready(here)?;
    for directory in directories {
        let mode = std::fs::metadata(directory)?.permissions().mode() & 0o777;
        ensure!(mode == 0o700, "{} has mode {mode:o}", directory.display());
    }
    let after = web.show(mesh, here)?["status"]["identity"].clone();
    ensure!(after == identity, "before the restart {identity}, after it {after}");
    ensure!(client.reaches(&web)? && !intruder.reaches(&web)?, "policy holds after the restart");

    // As soon as there is a Pod object, its labels take precedence.
    mesh.manifests("east")?.pod("default", "intruder", &[("app".to_owned(), "client".to_owned())].into())?;
    wait_until("the Pod object's labels replace those from CNI", SETTLE, || {
        ensure!(intruder.reaches(&web)?, "the server still refuses it");
        Ok(())
    })?;

    // For an endpoint without any labels, the endpoint and the status must show the reason.
    let nobody = Endpoint::add(mesh, here, "nobody", &[])?;
    let warning = nobody.show(mesh, here)?["status"]["warning"].to_string();
    ensure!(warning.contains("no Pod object default/nobody") && warning.contains("K8S_POD_LABELS"), "{warning}");
    wait_until("the status names the endpoint without labels", SETTLE, || {
        let status = mesh.causeway(here, &["status"]).unwrap_or_else(|error| format!("{error:#}"));
        ensure!(status.contains("no Pod object default/nobody"), "{status}");
        Ok(())
    })?;

    // Invalid input must cause a clear error, and must create nothing.
    let refused = mesh.causeway(here, &["endpoint", "add", "x", "--netns", &web.netns, "-l", "reserved:host"]);
    ensure!(format!("{refused:?}").contains("names a source"), "{refused:?}");
    let own = mesh.causeway(here, &["endpoint", "add", "x", "--netns", "/proc/self/ns/net", "-l", "app=x"]);
    ensure!(format!("{own:?}").contains("the host's own network namespace"), "{own:?}");

    Namespace::delete_if_exists(&nobody.netns)?;
    mesh.causeway(here, &["endpoint", "delete", "nobody"])?;
    mesh.causeway(here, &["endpoint", "delete", "web"])?;
    let left = mesh.causeway(here, &["endpoint", "list", "-o", "json"])?;
    ensure!(serde_json::from_str::<Vec<Value>>(&left)?.is_empty(), "{left}");
    let again = mesh.causeway(here, &["endpoint", "delete", "web"]);
    ensure!(format!("{again:?}").contains("there is no endpoint default/web"), "{again:?}");
    Ok(())
}

/// An endpoint that `causeway endpoint add` created.
struct Endpoint {
    name: String,
    netns: String,
    ip: IpAddr,
}

impl Endpoint {
    fn add(mesh: &mut Mesh, node: &NodePlan, name: &str, options: &[&str]) -> Result<Self> {
        let netns = mesh.sandbox(name)?;
        let words = ["endpoint", "add", name, "-o", "json", "--netns", &netns];
        let text = mesh.causeway(node, &[&words, options].concat())?;
        let made: Value = serde_json::from_str(&text).with_context(|| text.clone())?;
        let ip = made["status"]["networking"]["addressing"][0]["ipv4"].as_str().context("it has an address")?;
        Ok(Self { name: name.to_owned(), netns, ip: ip.parse()? })
    }

    fn show(&self, mesh: &Mesh, node: &NodePlan) -> Result<Value> {
        let text =
            mesh.causeway(node, &["endpoint", "get", &format!("pod-name:default:{}", self.name), "-o", "json"])?;
        Ok(serde_json::from_str(&text)?)
    }

    /// Accepts and closes connections until the test ends.
    fn serve(&self) -> Result<std::thread::JoinHandle<()>> {
        let listener = Namespace::open(&self.netns)?.enter(|| TcpListener::bind(("0.0.0.0", PORT)))??;
        Ok(std::thread::spawn(move || listener.incoming().for_each(drop)))
    }

    fn reaches(&self, other: &Self) -> Result<bool> {
        self.connects(SocketAddr::new(other.ip, PORT))
    }

    fn connects(&self, target: SocketAddr) -> Result<bool> {
        let within = Duration::from_millis(700);
        let connected = Namespace::open(&self.netns)?.enter(|| {
            let mut stream = TcpStream::connect_timeout(&target, within)?;
            stream.set_read_timeout(Some(within))?;
            stream.read(&mut [0])
        })?;
        match connected {
            Ok(0) => Ok(true),
            Ok(_) => bail!("the server sends nothing"),
            Err(_) => Ok(false),
        }
    }
}
