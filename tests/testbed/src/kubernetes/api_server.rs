//! A Kubernetes API server with RBAC and an audit log, and its clients: Helm, kubectl and curl.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::tools::{CHART, program};
use crate::{Authority, ClusterPlan, Ledger, Process, Store, authority_file, process};

pub(super) const SERVICE_RANGES: &str = "--service-cluster-ip-range=10.96.0.0/16,fd96::/112";
/// Time limit for its start, on a machine that compiles beside it.
const START: Duration = Duration::from_secs(90);
const AUDIT_POLICY: &str = "
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules: [{level: Metadata, userGroups: ['system:serviceaccounts']}]
";

/// A running API server.
#[derive(Debug, Serialize, Deserialize)]
pub struct KubeApiServer {
    /// The process.
    pub process: Process,
    /// Its files. `audit.log` has the requests of service accounts.
    pub home: PathBuf,
    url: String,
    pub(super) netns: String,
    token: String,
}

// === impl KubeApiServer ===

impl KubeApiServer {
    /// Starts the API server of a cluster, and waits until it is ready.
    pub(crate) fn start(cluster: &ClusterPlan, store: &Store, ledger: &mut Ledger) -> Result<Self> {
        let (home, ip) = (cluster.manifests.with_file_name("kubernetes"), cluster.store_ip);
        Authority::new(&home, vec![ip.to_string()])?.issue("apiserver")?;
        let token = format!("{:032x}", rand::random::<u128>());
        fs::write(home.join("tokens"), format!("{token},admin,1,\"system:masters\"\n"))?;
        fs::write(home.join("audit.yaml"), AUDIT_POLICY)?;
        let file = |flag: &str, name: &str| format!("--{flag}={}", home.join(name).display());
        let words = [
            program("kube-apiserver")?,
            format!("--etcd-servers={}", store.endpoint),
            format!("--bind-address={ip}"),
            format!("--advertise-address={ip}"),
            file("tls-cert-file", "apiserver.crt"),
            file("tls-private-key-file", "apiserver.key"),
            file("token-auth-file", "tokens"),
            file("service-account-key-file", "apiserver.crt"),
            file("service-account-signing-key-file", "apiserver.key"),
            file("audit-policy-file", "audit.yaml"),
            file("audit-log-path", "audit.log"),
            "--service-account-issuer=https://kubernetes.default.svc".to_owned(),
            "--authorization-mode=RBAC".to_owned(),
            "--allow-privileged".to_owned(),
            "--kubelet-preferred-address-types=InternalIP".to_owned(),
            SERVICE_RANGES.to_owned(),
        ];
        let netns = cluster.store_netns.clone();
        let process = Process::start(ledger, "Kubernetes API server", &netns, &home.join("api-server.log"), &words)?;
        let mut server = Self { process, home, url: format!("https://{ip}:6443"), netns, token };
        server.write_kubeconfig("admin", &server.token)?;
        server.wait()?;
        Ok(server)
    }

    /// Installs the chart in a cluster without kubelets. Agents and operator run as plain processes there, with the
    /// [kubeconfig](Self::kubeconfig) of their service accounts.
    pub(crate) fn install_without_kubelets(&self, cluster: &ClusterPlan, values: &str) -> Result<()> {
        for node in &cluster.nodes {
            let object = json!({
                "apiVersion": "v1", "kind": "Node", "metadata": {"name": node.name},
                "spec": {"podCIDR": node.range4, "podCIDRs": [node.range4, node.range6]},
                "status": {"addresses": [{"type": "InternalIP", "address": node.ipv4}]},
            });
            self.request("POST", "/api/v1/nodes", Some(&object.to_string()))?;
        }
        let every_right = "--set=ipam.mode=kubernetes,identityAllocationMode=crd,annotateK8sNode=true";
        self.helm(&["install", "causeway", CHART, every_right, &format!("--set={values}")])?;
        ["causeway", "causeway-operator"].iter().try_for_each(|account| self.log_in(account))
    }

    /// Writes the [kubeconfig](Self::kubeconfig) of a service account in kube-system.
    pub fn log_in(&self, account: &str) -> Result<()> {
        self.write_kubeconfig(account, &self.token_of(account, &Value::Null)?)
    }

    /// The same with the token that a kubelet would give this pod. The kubeconfig file has the pod's name.
    pub fn log_in_pod(&self, account: &str, pod: &str) -> Result<()> {
        self.write_kubeconfig(pod, &self.token_of(account, &json!({"apiVersion": "v1", "kind": "Pod", "name": pod}))?)
    }

    fn token_of(&self, account: &str, object: &Value) -> Result<String> {
        let path = format!("/api/v1/namespaces/kube-system/serviceaccounts/{account}/token");
        let request = json!({"spec": {"expirationSeconds": 86_400, "boundObjectRef": object}});
        let answer = self.request("POST", &path, Some(&request.to_string()))?;
        Ok(answer["status"]["token"].as_str().context("the answer has a token")?.to_owned())
    }

    /// The path of the kubeconfig file of `admin`, or of a service account.
    pub fn kubeconfig(&self, user: &str) -> String {
        self.home.join(format!("{user}.kubeconfig")).display().to_string()
    }

    fn write_kubeconfig(&self, user: &str, token: &str) -> Result<()> {
        let kubeconfig = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "testbed",
            "clusters": [{"name": "testbed", "cluster": {"server": self.url, "certificate-authority": authority_file(&self.home)}}],
            "users": [{"name": user, "user": {"token": token}}],
            "contexts": [{"name": "testbed", "context": {"cluster": "testbed", "user": user}}],
        });
        Ok(fs::write(self.kubeconfig(user), kubeconfig.to_string())?)
    }

    /// Installs the CustomResourceDefinitions of Gateway API.
    pub fn install_gateway_api(&self) -> Result<()> {
        for file in super::gateway_api_definitions()? {
            let (path, body) =
                ("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", format!("@{}", file?.path().display()));
            self.request("POST", path, Some(&body))?;
        }
        process::wait_until("the API server has the kinds of Gateway API", START, || {
            let kinds = self.get("/apis/gateway.networking.k8s.io/v1")?["resources"].take();
            let count = kinds.as_array().into_iter().flatten().filter(|it| it["singularName"] != "").count();
            ensure!(count == 10, "{kinds}");
            Ok(())
        })
    }

    /// Waits until it is ready.
    pub fn wait(&mut self) -> Result<()> {
        process::wait_until("the Kubernetes API server is ready", START, || {
            self.process.check()?;
            self.request("GET", "/readyz", None).map(drop)
        })
    }

    /// Runs Helm for the namespace kube-system.
    pub fn helm(&self, words: &[&str]) -> Result<String> {
        self.client("helm", &[&["--namespace=kube-system"], words].concat())
    }

    /// Runs kubectl or Helm as the administrator.
    pub fn client(&self, name: &str, words: &[&str]) -> Result<String> {
        let (home, kubeconfig) =
            (format!("HOME={}", self.home.display()), format!("KUBECONFIG={}", self.kubeconfig("admin")));
        // Without the caller's environment, which may name a proxy.
        process::run(&self.netns, &[&["env", "-i", &home, &kubeconfig, &program(name)?], words].concat())
    }

    /// Reads an object, or a list.
    pub fn get(&self, path: &str) -> Result<Value> {
        self.request("GET", path, None)
    }

    /// Creates or changes an object, as `kubectl apply --server-side` does. `path` is that of its kind and namespace.
    pub fn apply(&self, path: &str, object: &Value) -> Result<Value> {
        self.apply_part(path, "", object)
    }

    /// Does the same for the status of an object.
    pub fn apply_status(&self, path: &str, object: &Value) -> Result<Value> {
        self.apply_part(path, "/status", object)
    }

    fn apply_part(&self, path: &str, part: &str, object: &Value) -> Result<Value> {
        let name = object["metadata"]["name"].as_str().context("an object has a name")?;
        self.request(
            "PATCH",
            &format!("{path}/{name}{part}?fieldManager=testbed&force=true"),
            Some(&object.to_string()),
        )
    }

    /// Creates many objects over one connection.
    pub fn create_all(&self, path: &str, objects: impl Iterator<Item = Value>) -> Result<()> {
        let headers =
            format!("header \"Authorization: Bearer {}\"\nheader \"Content-Type: application/json\"", self.token);
        let request = |object: Value| {
            format!("url {}{path}\ninsecure\nfail\n{headers}\ndata {:?}\n", self.url, object.to_string())
        };
        let file = self.home.join("requests");
        fs::write(&file, objects.map(request).collect::<Vec<_>>().join("next\n"))?;
        let words =
            ["curl", "-sS", "--fail-early", "--parallel", "--parallel-max", "16", "--config", &file.to_string_lossy()];
        process::run(&self.netns, &words).map(drop)
    }

    /// Deletes an object at once.
    pub fn delete(&self, path: &str) -> Result<()> {
        self.request("DELETE", &format!("{path}?gracePeriodSeconds=0"), None).map(drop)
    }

    /// Sends a request with an object in YAML, and parses the answer; plain text becomes a string.
    pub fn request(&self, method: &str, path: &str, body: Option<&str>) -> Result<Value> {
        let (url, token) = (format!("{}{path}", self.url), format!("Authorization: Bearer {}", self.token));
        let mut words =
            vec!["curl", "-sSk", "--max-time", "30", "-X", method, "-H", &token, "-w", "\n%{http_code}", &url];
        let format = format!("Content-Type: application/{}yaml", if method == "PATCH" { "apply-patch+" } else { "" });
        words.extend(body.into_iter().flat_map(|text| ["-H", &format, "--data-binary", text]));
        // The first requests for a new kind get 429, until its cache is filled.
        let output = process::wait_until("the API server takes the request", START, || {
            let output = process::run(&self.netns, &words);
            ensure!(!output.as_ref().is_ok_and(|output| output.ends_with("\n429")), "{output:?}");
            Ok(output)
        })??;
        let (answer, status) = output.trim_end().rsplit_once('\n').context("curl prints the status")?;
        ensure!(status.starts_with('2'), "{method} {path}: {status}: {answer}");
        Ok(serde_json::from_str(answer).unwrap_or_else(|_| answer.into()))
    }
}
