//! What must work on every cluster before anybody would call it installed.

use std::fs;
use std::net::{IpAddr, SocketAddr};

use anyhow::{Context, Result, ensure};
use base64::Engine;
use serde_json::{Value, json};

use super::cluster::Cluster;
use crate::kubernetes::cluster::{SETTLE, wait_for_text};
use crate::{Authority, authority_file, process, wait_until};

/// A name, and a function that returns what it saw.
type Proof = (&'static str, fn(&Cluster) -> Result<String>);

pub(super) const PROOFS: [Proof; 8] = [
    ("pods", pods),
    ("DNS and the API server", api_server),
    ("a webhook", webhook),
    ("node ports", node_ports),
    ("a restarted agent", restarted_agent),
    ("status", |cluster| causeway(cluster, "status --wait").map(|_| "all parts are ready".to_owned())),
    ("doctor", |cluster| causeway(cluster, "doctor")),
    ("connectivity", connectivity),
];
const IMAGE: &str = "localhost/agnhost:2.56";
const CURL: &str = "curl --silent --show-error --max-time 5 --globoff";

/// A pod on each node, the control plane's too.
fn pods(cluster: &Cluster) -> Result<String> {
    let labels = json!({"app": "web"});
    let container = json!({"name": "main", "image": IMAGE, "args": ["netexec"]});
    let spec =
        json!({"tolerations": [{"operator": "Exists"}], "terminationGracePeriodSeconds": 1, "containers": [container]});
    cluster.apply(json!({
        "apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": {"name": "web"},
        "spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": spec}},
    }))?;
    cluster.kubectl("rollout status daemonset/web --timeout=2m")?;
    let (pods, mut paths) = (web(cluster)?, 0);
    for (client, _) in &pods {
        for (server, ip) in pods.iter().flat_map(|(server, ips)| ips.iter().map(move |ip| (server, *ip))) {
            ask(cluster, client, &format!("http://{}/hostname", SocketAddr::new(ip, 8080)), server)?;
            paths += 1;
        }
    }
    Ok(format!("{paths} paths between the pods of all nodes"))
}

/// The API server is on another node for two of the pods, and for CoreDNS perhaps.
fn api_server(cluster: &Cluster) -> Result<String> {
    let url = "--cacert /var/run/secrets/kubernetes.io/serviceaccount/ca.crt https://kubernetes.default.svc/livez";
    web(cluster)?.iter().try_for_each(|(client, _)| ask(cluster, client, url, "ok"))?;
    Ok("the pod of each node reaches https://kubernetes.default.svc".to_owned())
}

/// The API server calls a cluster IP whose backend is on a worker.
fn webhook(cluster: &Cluster) -> Result<String> {
    let folder = cluster.home.join("webhook");
    let (cert, key) = Authority::new(&folder, vec!["webhook.default.svc".to_owned()])?.issue("webhook")?;
    let object = |kind: &str, field: &str, value: Value| json!({"apiVersion": "v1", "kind": kind, "metadata": {"name": "webhook", "labels": {"app": "webhook"}}, field: value});
    let files = json!({"tls.crt": fs::read_to_string(cert)?, "tls.key": fs::read_to_string(key)?});
    cluster.apply(object("Secret", "stringData", files))?;
    let mount = json!({"name": "tls", "mountPath": "/tls"});
    let pod = json!({
        "nodeName": cluster.nodes[1].plan.name, "terminationGracePeriodSeconds": 1,
        "containers": [{"name": "main", "image": IMAGE, "command": ["/webhook"], "volumeMounts": [mount]}],
        "volumes": [{"name": "tls", "secret": {"secretName": "webhook"}}],
    });
    cluster.apply(object("Pod", "spec", pod))?;
    let service = json!({"selector": {"app": "webhook"}, "ports": [{"port": 443, "targetPort": 8443}]});
    cluster.apply(object("Service", "spec", service))?;
    let authority = base64::engine::general_purpose::STANDARD.encode(fs::read(authority_file(&folder))?);
    cluster.apply(json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration", "metadata": {"name": "webhook"},
        "webhooks": [{
            "name": "refuse.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None", "timeoutSeconds": 3,
            "clientConfig": {"service": {"namespace": "default", "name": "webhook"}, "caBundle": authority},
            "rules": [{"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["resourcequotas"]}],
        }],
    }))?;
    let create =
        || Ok(cluster.kubectl("create quota trial --dry-run=server").unwrap_or_else(|error| error.to_string()));
    wait_for_text("the webhook was asked", create)?;
    cluster.kubectl("delete validatingwebhookconfigurations,pods,services,secrets webhook")?;
    Ok("the API server gets its answer from a pod on another node".to_owned())
}

/// The one backend is on the last node.
fn node_ports(cluster: &Cluster) -> Result<String> {
    let pods = web(cluster)?;
    let backend = &pods[pods.len() - 1].0;
    cluster.kubectl(&format!("label --overwrite pod {backend} backend=yes"))?;
    let spec = json!({
        "type": "NodePort", "ipFamilyPolicy": "PreferDualStack", "selector": {"backend": "yes"},
        "ports": [{"port": 80, "targetPort": 8080, "nodePort": 30_080}],
    });
    cluster.apply(json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": spec}))?;
    let ips = cluster.kubectl("get nodes -o jsonpath={..addresses[?(@.type==\"InternalIP\")].address}")?;
    for ip in ips.split(' ') {
        let url = format!("http://{}/hostname", SocketAddr::new(ip.parse()?, 30_080));
        let from_outside =
            || process::run(&cluster.router, &["env", "-i", "/bin/sh", "-c", &format!("{CURL} '{url}'")]);
        wait_for_text(backend, from_outside).with_context(|| format!("{url} from outside"))?;
        pods.iter().try_for_each(|(client, _)| ask(cluster, client, &url, backend))?;
    }
    cluster.kubectl("delete service web")?;
    Ok(format!("at {ips}, from outside and from the pod of each node"))
}

/// Whatever the chart has created must not take the node's network away while its agent is down.
fn restarted_agent(cluster: &Cluster) -> Result<String> {
    let node = &cluster.nodes[1].plan.name;
    cluster
        .kubectl(&format!("-n kube-system delete pods -l k8s-app=causeway --field-selector spec.nodeName={node}"))?;
    api_server(cluster)?;
    cluster.kubectl("-n kube-system rollout status daemonset/causeway --timeout=2m")?;
    pods(cluster).map(|paths| format!("{paths} work on"))
}

/// Node ports must not be skipped, also beside kube-proxy.
fn connectivity(cluster: &Cluster) -> Result<String> {
    let words = ["connectivity", "test", "--test=^no-policies(-extra)?$", "--context", &cluster.name];
    let printed = cluster.run("causeway", &words)?;
    let totals = printed.lines().find(|line| line.starts_with("All 2 tests")).with_context(|| printed.clone())?;
    Ok(totals.to_owned())
}

fn causeway(cluster: &Cluster, command: &str) -> Result<String> {
    let words: Vec<&str> = command.split(' ').chain(["--context", &cluster.name]).collect();
    let printed = wait_until(command, SETTLE, || cluster.run("causeway", &words))?;
    Ok(printed.trim_end().lines().last().unwrap_or_default().to_owned())
}

/// The names and addresses of the pods `web`, by node.
fn web(cluster: &Cluster) -> Result<Vec<(String, Vec<IpAddr>)>> {
    let list: Value = serde_json::from_str(&cluster.kubectl("get pods -l app=web --sort-by=.spec.nodeName -o json")?)?;
    let read = |pod: &Value| {
        let ips = pod["status"]["podIPs"].as_array()?.iter().map(|ip| ip["ip"].as_str()?.parse().ok());
        Some((pod["metadata"]["name"].as_str()?.to_owned(), ips.collect::<Option<_>>()?))
    };
    let pods: Vec<_> = list["items"].as_array().into_iter().flatten().filter_map(read).collect();
    ensure!(pods.len() == cluster.nodes.len(), "only these pods have addresses: {pods:?}");
    Ok(pods)
}

fn ask(cluster: &Cluster, client: &str, url: &str, answer: &str) -> Result<()> {
    wait_for_text(answer, || cluster.kubectl(&format!("exec {client} -- {CURL} {url}")))
        .with_context(|| format!("{client} asks {url}"))
}
