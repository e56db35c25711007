//! A Kubernetes cluster, as a person reaches it: through a context of a kubeconfig file.
//!
//! Objects are plain JSON and are named by their paths. Commands read a few fields of many kinds, and a type for each
//! kind would only add to the binary.

pub mod helm;
mod pods;
mod release;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use base64::prelude::{BASE64_STANDARD, Engine};
use model::Prefix;
use serde_json::Value;

pub use self::pods::{AGENT, Attached, Pod, not_running};
pub use self::release::Release;
use crate::client::Socket;
use crate::output::visible;

/// Time limit for one request.
const REQUEST: Duration = Duration::from_secs(30);

/// The query for the objects of the chart.
pub const PART_OF: &str = "labelSelector=app.kubernetes.io/part-of%3Dcauseway";

/// Where Causeway runs on Kubernetes
#[derive(Debug, Clone, clap::Args)]
#[group(id = "kubernetes")]
pub struct Options {
    /// Context of the kubeconfig file that names the cluster
    #[arg(long, global = true)]
    pub context: Option<String>,
    /// Kubeconfig file [default: those of KUBECONFIG, else ~/.kube/config]
    #[arg(long, global = true, value_name = "FILE")]
    pub kubeconfig: Option<PathBuf>,
    /// Namespace in which Causeway is installed [default: kube-system]
    #[arg(long, short = 'n', global = true, value_parser = name)]
    pub namespace: Option<String>,
}

/// A connection to the API server of one context.
#[derive(Clone)]
pub struct Cluster {
    client: kube::Client,
    /// The file of `--kubeconfig`, for Helm.
    kubeconfig: Option<PathBuf>,
    /// The name of the context.
    pub context: String,
    /// The name of the context's cluster.
    pub name: String,
    /// The namespace in which Causeway is installed.
    pub namespace: String,
}

/// For a command that is about to ask this machine's agent. Cilium's commands use the current context instead, so its
/// users leave `--context` out.
pub fn suggest_context(socket: &Socket) {
    if !socket.socket_path.exists()
        && let Some(context) = k8s::read_kubeconfig(None).ok().and_then(|config| config.current_context)
    {
        eprintln!("note: this machine has no agent; for Kubernetes add --context {}", visible(&context));
    }
}

// === impl Options ===

impl Options {
    /// Whether the command line names a Kubernetes cluster. If not, a command is about the host that it runs on.
    pub fn is_given(&self) -> bool {
        self.context.is_some() || self.kubeconfig.is_some()
    }

    /// For a command that is about the host that it runs on.
    pub fn check_host(&self) -> Result<()> {
        anyhow::ensure!(self.namespace.is_none(), "--namespace is about a Kubernetes cluster: add --context");
        Ok(())
    }

    /// The cluster of `--context`, or of the current context.
    pub async fn cluster(&self) -> Result<Cluster> {
        self.cluster_of(self.context.as_deref()).await
    }

    /// The cluster of another context of the same file.
    pub async fn cluster_of(&self, context: Option<&str>) -> Result<Cluster> {
        let file = k8s::read_kubeconfig(self.kubeconfig.as_deref());
        let file = file.context("read the kubeconfig file (--kubeconfig or KUBECONFIG names one)")?;
        let known = file.contexts.iter().map(|context| context.name.as_str()).collect::<Vec<_>>().join(", ");
        let context = context.map(str::to_owned).or_else(|| file.current_context.clone());
        let context =
            context.with_context(|| format!("there is no current context: give --context, one of {known}"))?;
        let is_known = file.contexts.iter().any(|other| other.name == context);
        anyhow::ensure!(is_known, "the kubeconfig file has no context {context:?}; it has: {known}");
        let chosen = file.contexts.iter().find(|other| other.name == context).and_then(|it| it.context.as_ref());
        let name = chosen.map(|chosen| chosen.cluster.clone()).unwrap_or_default();
        let config = k8s::client_config(file, Some(context.clone())).await;
        let client = config.map_err(anyhow::Error::new).and_then(|config| Ok(kube::Client::try_from(config)?));
        let client = client.with_context(|| format!("use context {context}"))?;
        let namespace = self.namespace.clone().unwrap_or_else(|| "kube-system".to_owned());
        Ok(Cluster { client, kubeconfig: self.kubeconfig.clone(), context, name, namespace })
    }
}

// === impl Cluster ===

impl Cluster {
    /// The flags by which a printed command of `causeway` or `kubectl` finds this installation.
    pub fn flags(&self) -> String {
        format!("--context {} -n {}", self.context, self.namespace)
    }

    /// The path of the core objects of a kind, such as `secrets`, in Causeway's namespace.
    pub fn path(&self, plural: &str) -> String {
        format!("/api/v1/namespaces/{}/{plural}", self.namespace)
    }

    /// The namespace that the context names.
    pub fn default_namespace(&self) -> &str {
        self.client.default_namespace()
    }

    /// The ConfigMap with Causeway's options.
    pub async fn config(&self) -> Result<Value> {
        let (context, namespace) = (&self.context, &self.namespace);
        self.get(&format!("{}/causeway-config", self.path("configmaps"))).await?.with_context(|| {
            format!(
                "context {context} has no Causeway in namespace {namespace}: install the chart, or give --namespace"
            )
        })
    }

    /// The DaemonSet of the agents.
    pub async fn agent_daemon_set(&self) -> Result<Option<Value>> {
        self.get(&format!("/apis/apps/v1/namespaces/{}/daemonsets/causeway", self.namespace)).await
    }

    /// A Secret in Causeway's namespace.
    pub async fn secret(&self, name: &str) -> Result<Option<Value>> {
        self.get(&format!("{}/{name}", self.path("secrets"))).await
    }

    /// An object, or `None` if there is none.
    pub async fn get(&self, path: &str) -> Result<Option<Value>> {
        self.request("GET", path, None).await
    }

    /// The objects of a list; none if the cluster does not know their kind.
    pub async fn list(&self, path: &str) -> Result<Vec<Value>> {
        Ok(match self.get(path).await?.map(|mut list| list["items"].take()) {
            Some(Value::Array(items)) => items,
            _ => Vec::new(),
        })
    }

    /// What is no object, such as a log.
    pub async fn text(&self, path: &str) -> Result<String> {
        let answer = self.client.request_text(hyper::Request::get(path).body(Vec::new())?);
        let answer = tokio::time::timeout(REQUEST, answer).await.map_err(|_| anyhow!("no answer within {REQUEST:?}"));
        answer.and_then(|answer| Ok(answer?)).with_context(|| format!("context {}: GET {path}", self.context))
    }

    /// Sends a request, with a body of a content type. `None` stands for the answer 404.
    pub async fn request(&self, method: &str, path: &str, body: Option<(&str, &Value)>) -> Result<Option<Value>> {
        let request = hyper::Request::builder().method(method).uri(path);
        let request = match body {
            Some((kind, body)) => request.header("content-type", kind).body(body.to_string().into_bytes()),
            None => request.body(Vec::new()),
        };
        let answer = match tokio::time::timeout(REQUEST, self.client.request(request?)).await {
            Ok(Ok(object)) => Ok(Some(object)),
            Ok(Err(kube::Error::Api(status))) if status.code == 404 => Ok(None),
            Ok(Err(kube::Error::Api(status))) => Err(anyhow!("{}", status.message)),
            Ok(Err(error)) => Err(error.into()),
            Err(_) => Err(anyhow!("no answer within {REQUEST:?}")),
        };
        answer.with_context(|| format!("context {}: {method} {path}", self.context))
    }
}

/// The items of a list in an object; none if it is missing.
pub fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Kubernetes tells the ranges of its Services since version 1.33. Before, one address in them is known.
pub async fn service_ranges(cluster: &Cluster) -> Result<Vec<Prefix>> {
    let service = cluster.get("/api/v1/namespaces/default/services/kubernetes").await?.unwrap_or_default();
    let objects = cluster.list("/apis/networking.k8s.io/v1/servicecidrs").await?;
    let ranges = objects.iter().flat_map(|object| items(&object["spec"]["cidrs"])).filter_map(Value::as_str);
    let first = service["spec"]["clusterIP"].as_str().filter(|_| objects.is_empty());
    Ok(ranges.chain(first).filter_map(|range| range.parse().ok()).collect())
}

/// The text of one key of a Secret.
pub fn secret_text(secret: &Value, key: &str) -> Option<String> {
    String::from_utf8(BASE64_STANDARD.decode(secret["data"][key].as_str()?).ok()?).ok()
}

/// The Helm release that has installed the ConfigMap of [`Cluster::config`].
pub fn release_name(config: &Value) -> String {
    config["metadata"]["annotations"]["meta.helm.sh/release-name"].as_str().unwrap_or("causeway").to_owned()
}

/// Checks the name of an object, which becomes a part of paths.
pub fn name(text: &str) -> Result<String, String> {
    let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let is_name = (1..=63).contains(&text.len()) && text.chars().all(is_allowed) && text.trim_matches('-') == text;
    let rule = "a name has 1 to 63 lower-case letters, digits and hyphens, and no hyphen at its ends";
    is_name.then(|| text.to_owned()).ok_or_else(|| rule.to_owned())
}
