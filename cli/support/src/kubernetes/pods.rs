//! Finds pods, runs commands in their containers, and connects to their ports.

use std::io::Write;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use k8s_openapi::api::core::v1;
use kube::api::{Api, AttachParams, AttachedProcess};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, DuplexStream};

use super::Cluster;

/// The container of an agent's pod.
pub const AGENT: &str = "agent";

/// How much of each output of a command is read.
const MAX_OUTPUT: u64 = 32 << 20;
/// Bytes of a stream that are passed on at once.
const PIECE: usize = 1 << 16;

/// What commands need to know of a pod.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pod {
    pub namespace: String,
    pub name: String,
    pub node: String,
    /// The address of its node.
    pub host_ip: String,
    pub is_ready: bool,
}

/// What a command printed.
#[derive(Debug)]
pub struct Printed {
    pub is_success: bool,
    pub stdout: String,
    pub stderr: String,
    /// Standard output, if it is no text.
    binary: Option<Vec<u8>>,
}

/// A command that runs in a container until its input is closed.
pub struct Attached {
    pub stdin: Box<dyn AsyncWrite + Send + Unpin>,
    pub stdout: Box<dyn AsyncRead + Send + Unpin>,
    pub stderr: Box<dyn AsyncRead + Send + Unpin>,
    /// Dropping it ends the connection.
    pub process: AttachedProcess,
}

// === impl Cluster ===

impl Cluster {
    /// The pods of all agents.
    pub async fn agents(&self) -> Result<Vec<Pod>> {
        self.pods(&self.namespace, "k8s-app=causeway").await
    }

    /// The pods with a label, by name, except those that are being deleted.
    pub async fn pods(&self, namespace: &str, label: &str) -> Result<Vec<Pod>> {
        let path = format!("/api/v1/namespaces/{namespace}/pods?labelSelector={}", label.replace('=', "%3D"));
        let pods = self.list(&path).await?;
        Ok(pods.iter().filter(|pod| pod["metadata"]["deletionTimestamp"].is_null()).map(Pod::of).collect())
    }

    /// Connects to a port of a pod, through the API server.
    pub async fn forward(&self, pod: &Pod, port: u16) -> Result<DuplexStream> {
        let pods = Api::<v1::Pod>::namespaced(self.client.clone(), &pod.namespace);
        let failed = || format!("context {}: forward a port, which needs the right for pods/portforward", self.context);
        pods.portforward(&pod.name, &[port]).await.with_context(failed)?.take_stream(port).with_context(failed)
    }

    /// Starts a command in the only container of a pod.
    pub async fn attach(&self, namespace: &str, pod: &str, command: &[&str]) -> Result<Attached> {
        let pods = Api::<v1::Pod>::namespaced(self.client.clone(), namespace);
        let parameters = AttachParams::default().stdin(true).max_stdout_buf_size(1 << 16);
        let failed =
            || format!("context {}: start a command in pod {pod}, which needs the right for pods/exec", self.context);
        let mut process = pods.exec(pod, command.iter().copied(), &parameters).await.with_context(failed)?;
        let ((stdin, stdout), stderr) =
            process.stdin().zip(process.stdout()).zip(process.stderr()).with_context(failed)?;
        Ok(Attached { stdin: Box::new(stdin), stdout: Box::new(stdout), stderr: Box::new(stderr), process })
    }

    /// Runs a command in a container with input and output of any length. Its failure is an error, with what it has said.
    pub async fn pipe(
        &self,
        (pod, container): (&Pod, &str),
        command: &[&str],
        mut input: impl AsyncRead + Unpin,
        output: &mut impl Write,
    ) -> Result<()> {
        let pods = Api::<v1::Pod>::namespaced(self.client.clone(), &pod.namespace);
        let parameters = AttachParams::default().container(container).stdin(true);
        let parameters = parameters.max_stdin_buf_size(PIECE).max_stdout_buf_size(PIECE);
        let failed = || {
            format!(
                "context {}: start a command in pod {}, which needs the right for pods/exec",
                self.context, pod.name
            )
        };
        let mut process = pods.exec(&pod.name, command.iter().copied(), &parameters).await.with_context(failed)?;
        let status = process.take_status().with_context(failed)?;
        // Closing the input would end the whole connection with older API servers.
        let (mut stdin, mut stdout) = process.stdin().zip(process.stdout()).with_context(failed)?;
        let receiving = async {
            let mut piece = vec![0; PIECE];
            loop {
                match stdout.read(&mut piece).await? {
                    0 => return anyhow::Ok(()),
                    length => output.write_all(&piece[..length])?,
                }
            }
        };
        // A command that fails reads no more, and its own words say why.
        let sending = async { Ok(tokio::io::copy(&mut input, &mut stdin).await.ok()) };
        let ((), said, _) = tokio::try_join!(receiving, read(process.stderr()), sending)?;
        let status = status.await.with_context(|| format!("the connection to pod {} ended too early", pod.name))?;
        let said = String::from_utf8_lossy(&said);
        match (status.status.as_deref(), said.trim().trim_start_matches("error: ")) {
            (Some("Success"), _) => Ok(()),
            (_, "") => bail!("pod {}: {}", pod.name, status.message.unwrap_or_default()),
            (_, said) => bail!("pod {}: {said}", pod.name),
        }
    }

    /// Runs a command in a container. That it fails is not an error.
    pub async fn exec(&self, pod: &Pod, container: &str, command: &[&str], limit: Duration) -> Result<Printed> {
        let run = async {
            let pods = Api::<v1::Pod>::namespaced(self.client.clone(), &pod.namespace);
            let parameters = AttachParams::default().container(container);
            let mut process = pods.exec(&pod.name, command.iter().copied(), &parameters).await?;
            let status = process.take_status().context("it has no status")?;
            let (stdout, stderr) = tokio::try_join!(read(process.stdout()), read(process.stderr()))?;
            let status = status.await.context("the connection ended before the command")?;
            let is_success = status.status.as_deref() == Some("Success");
            if !is_success && status.reason.as_deref() != Some("NonZeroExitCode") {
                bail!("{}", status.message.unwrap_or_default());
            }
            let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
            let (stdout, binary) = match String::from_utf8(stdout) {
                Ok(stdout) => (stdout, None),
                Err(error) => (text(error.as_bytes()), Some(error.into_bytes())),
            };
            Ok(Printed { is_success, stdout, stderr: text(&stderr), binary })
        };
        let printed =
            tokio::time::timeout(limit, run).await.unwrap_or_else(|_| Err(anyhow!("no end within {limit:?}")));
        printed.with_context(|| format!("run `{}` in pod {}", command.join(" "), pod.name))
    }
}

// === impl Pod ===

impl Pod {
    pub fn of(pod: &Value) -> Self {
        let text = |pointer: &str| pod.pointer(pointer).and_then(Value::as_str).unwrap_or_default().to_owned();
        let mut conditions = pod["status"]["conditions"].as_array().into_iter().flatten();
        Self {
            namespace: text("/metadata/namespace"),
            name: text("/metadata/name"),
            node: text("/spec/nodeName"),
            host_ip: text("/status/hostIP"),
            is_ready: conditions.any(|condition| condition["type"] == "Ready" && condition["status"] == "True"),
        }
    }
}

// === impl Printed ===

impl Printed {
    /// The bytes that the command printed, if it has succeeded.
    pub fn bytes(self) -> Result<Vec<u8>> {
        anyhow::ensure!(self.is_success, "{}", self.stderr.trim().trim_start_matches("error: "));
        Ok(self.binary.unwrap_or_else(|| self.stdout.into_bytes()))
    }

    /// The JSON that the command printed, whether it failed or not; else its error.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T> {
        serde_json::from_str(&self.stdout).map_err(|error| match self.stderr.trim() {
            "" => anyhow!("its output is not understood: {error}"),
            said => anyhow!("{}", said.trim_start_matches("error: ")),
        })
    }
}

/// Why a pod does not run yet.
pub fn not_running(pod: &Value) -> Option<String> {
    let state = &pod["status"]["containerStatuses"][0]["state"];
    let is_running = state.get("running").is_some() && pod["status"]["podIPs"].is_array();
    let reason = state["waiting"]["message"].as_str().or(state["waiting"]["reason"].as_str());
    (!is_running)
        .then(|| format!("it does not run: {}", reason.or(pod["status"]["phase"].as_str()).unwrap_or_default()))
}

async fn read(stream: Option<impl AsyncRead + Unpin>) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if let Some(stream) = stream {
        stream.take(MAX_OUTPUT + 1).read_to_end(&mut bytes).await?;
    }
    anyhow::ensure!(bytes.len() as u64 <= MAX_OUTPUT, "it printed more than {MAX_OUTPUT} bytes");
    Ok(bytes)
}
