//! Rules for HTTP and TLS, with a real Envoy.

pub(super) mod old_ports;
pub(super) mod outages;
pub(super) mod protocols;
pub(super) mod random;
pub(super) mod rules;
pub(super) mod seen;
pub(super) mod tls;
pub(super) mod ways;

use std::net::SocketAddr;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testbed::demo::SETTLE;
use testbed::http::{Answer, Client, PORT, Server};
use testbed::wait_until;

use super::cluster::Cluster;
use super::peer::Peer;

pub(super) const FLAGS: [&str; 7] = [
    "--enable-hubble",
    "--hubble-metrics=httpV2:labelsContext=source_pod,destination_pod",
    "--hubble-metrics-server=127.0.0.1:9965",
    "--hubble-redact-enabled",
    "--hubble-redact-http-urlquery",
    "--hubble-redact-http-headers-allow=Traceparent",
    "--proxy-prometheus-port=9964",
];
const FILE: &str = "http.yaml";

/// The policy of a test. It goes when this is dropped.
pub(super) struct Policy<'a>(&'a Cluster);

impl<'a> Policy<'a> {
    pub(super) fn new(cluster: &'a Cluster, specs: &[Value]) -> Result<Self> {
        let policy = Self(cluster);
        policy.change(specs).map(|()| policy)
    }

    pub(super) fn change(&self, specs: &[Value]) -> Result<()> {
        let metadata = json!({"namespace": "demo", "name": "http"});
        let object =
            json!({"apiVersion": "cilium.io/v2", "kind": "CiliumNetworkPolicy", "metadata": metadata, "specs": specs});
        match self.0.mesh.kubernetes.get("east") {
            Some(api) => api.apply("/apis/cilium.io/v2/namespaces/demo/ciliumnetworkpolicies", &object).map(drop),
            None => self.0.mesh.manifests("east")?.write(FILE, &object.to_string()),
        }
    }

    /// Waits until no kernel has a row for Envoy, so that the next test does not take these rules for its own.
    fn remove(&self) -> Result<()> {
        let mesh = &self.0.mesh;
        match mesh.kubernetes.get("east") {
            Some(api) => {
                drop(api.request("DELETE", "/apis/cilium.io/v2/namespaces/demo/ciliumnetworkpolicies/http", None)?)
            }
            None => mesh.manifests("east")?.remove(FILE)?,
        }
        mesh.cluster("east")?.nodes.iter().try_for_each(|node| {
            wait_until("the policy is gone", SETTLE, || {
                let rows = mesh.causeway(node, &["bpf", "policy", "list"])?;
                ensure!(!rows.contains("Redirect"), "{rows}");
                Ok(())
            })
        })
    }
}

impl Drop for Policy<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.remove() {
            println!("cannot remove the policy: {error:#}");
        }
    }
}

/// A rule for the pods with a label such as `app=far`.
pub(super) fn spec(label: &str, direction: &str, elements: &[Value]) -> Value {
    let selector = label.split_once('=').map(|(key, value)| json!({key: value}));
    json!({"endpointSelector": {"matchLabels": selector}, direction: elements})
}

/// An element that lets any peer send these requests.
pub(super) fn allow(http: &Value) -> Value {
    allow_at(PORT, &json!({"rules": {"http": http}}))
}

pub(super) fn allow_at(port: u16, more: &Value) -> Value {
    let mut element = more.clone();
    element["ports"] = json!([{"port": port.to_string(), "protocol": "TCP"}]);
    json!({"toPorts": [element]})
}

fn from(app: &str, mut element: Value) -> Value {
    element["fromEndpoints"] = json!([{"matchLabels": {"app": app}}]);
    element
}

pub(super) fn serve(peer: &Peer, name: &str) -> Result<Server> {
    Server::start(&peer.netns, name, PORT)
}

/// Waits until a new connection gets this status, and returns it.
pub(super) fn until(from: &Peer, to: SocketAddr, request: &str, status: u16) -> Result<Client> {
    wait_until(&format!("{request:?} from {} to {to} gets {status}", from.netns), SETTLE, || {
        let mut client = Client::new(from.enter(|| std::net::TcpStream::connect_timeout(&to, SETTLE / 5))?)?;
        expect(&mut client, request, status).map(|_| client)
    })
}

pub(super) fn expect(client: &mut Client, request: &str, status: u16) -> Result<Answer> {
    let answer = client.ask(request)?;
    ensure!(answer.status == status, "{request:?} should get {status}: {answer:?}");
    Ok(answer)
}
