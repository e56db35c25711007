//! Writes the network configuration for container runtimes (`--write-cni-conf-when-ready`).
//!
//! With this file a runtime reports the pod network as ready, and the node gets pods. So it is written only when the agent
//! can connect them. It stays while the agent is restarted: the node remains ready, and new pods wait.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use runtime::Readiness;
use serde_json::{Value, json};

use crate::Args;

/// Interval between two looks whether the agent is ready.
const EVERY: Duration = Duration::from_millis(200);
/// Interval between two tries to write the file.
const AGAIN: Duration = Duration::from_secs(5);

/// The file, and its content.
pub(crate) struct File {
    path: PathBuf,
    content: Value,
}

// === impl File ===

impl File {
    /// The file that the options name.
    ///
    /// # Errors
    ///
    /// When the file of `--read-cni-conf` cannot be read, or has no plugins.
    pub(crate) fn of(args: &Args) -> Result<Option<Self>> {
        let Some(path) = args.write_cni_conf_when_ready.clone() else { return Ok(None) };
        let content = match &args.read_cni_conf {
            None => own(args),
            Some(source) => {
                let text =
                    runtime::read_text(source).with_context(|| format!("--read-cni-conf {}", source.display()))?;
                let conf: Value = serde_json::from_str(&text)
                    .with_context(|| format!("--read-cni-conf {} is not valid JSON", source.display()))?;
                let is_list = conf["plugins"].as_array().is_some_and(|plugins| !plugins.is_empty());
                anyhow::ensure!(
                    is_list || conf["type"].is_string(),
                    "--read-cni-conf {} names no plugin: see `causeway-cni --help` for an example",
                    source.display()
                );
                with_own_bandwidth(conf)
            }
        };
        Ok(Some(Self { path, content }))
    }

    /// Whether one of the plugins forwards host ports.
    pub(crate) fn has_host_ports(&self) -> bool {
        let mut plugins = self.content["plugins"].as_array().into_iter().flatten();
        plugins.any(|plugin| plugin["capabilities"]["portMappings"] == true)
    }

    /// Writes the file as soon as the agent is ready.
    pub(crate) async fn write_when(self, readiness: Readiness) {
        while !readiness.waiting().is_empty() {
            runtime::sleep(EVERY).await;
        }
        let mut is_told = false;
        while let Err(error) = self.write() {
            if !std::mem::replace(&mut is_told, true) {
                tracing::error!(%error, file = %self.path.display(), "cannot write the network configuration; trying again");
            }
            runtime::sleep(AGAIN).await;
        }
        tracing::info!(file = %self.path.display(), "wrote the network configuration: the node can get pods");
    }

    /// Runtimes read every file of the directory at any time, so it must appear whole.
    fn write(&self) -> io::Result<()> {
        let content = format!("{:#}\n", self.content);
        if fs::read_to_string(&self.path).is_ok_and(|text| text == content) {
            return Ok(());
        }
        let name = self.path.file_name().unwrap_or_default().to_string_lossy();
        let temporary = self.path.with_file_name(format!(".{name}.new"));
        fs::write(&temporary, content)?;
        fs::rename(&temporary, &self.path)
    }
}

/// A list with our plugin alone. With CNI 1.1.0 a runtime would ask for the plugin's status, and report the node as not
/// ready whenever its agent restarts.
fn own(args: &Args) -> Value {
    let mut plugin = json!({"type": "causeway-cni", "capabilities": {"bandwidth": true}});
    if args.traffic.kube_proxy_replacement {
        plugin["capabilities"]["portMappings"] = true.into();
    }
    if args.socket_path.as_os_str() != api::paths::SOCKET {
        plugin["socket-path"] = args.socket_path.display().to_string().into();
    }
    json!({"cniVersion": "1.0.0", "name": "causeway", "plugins": [plugin]})
}

/// Gives the job of the plugin `bandwidth` to ours. The datapath bypasses that plugin's queues, so it would limit nothing.
fn with_own_bandwidth(mut conf: Value) -> Value {
    if let Some(plugins) = conf.get_mut("plugins").and_then(Value::as_array_mut)
        && plugins.extract_if(.., |plugin| plugin["type"] == "bandwidth").count() > 0
    {
        tracing::info!(
            "causeway-cni limits the bandwidth of pods by their annotations, in place of the plugin bandwidth"
        );
        for ours in plugins.iter_mut().filter(|plugin| plugin["type"] == "causeway-cni") {
            let mut capabilities = ours["capabilities"].as_object().cloned().unwrap_or_default();
            capabilities.insert("bandwidth".to_owned(), true.into());
            ours["capabilities"] = capabilities.into();
        }
    }
    conf
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        args: Args,
    }

    fn args(words: &[&str]) -> Args {
        Command::parse_from(["agent"].iter().chain(words)).args
    }

    #[tokio::test(start_paused = true)]
    async fn the_file_comes_when_the_agent_is_ready() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("05-causeway.conflist");
        let file = File::of(&args(&[&format!("--write-cni-conf-when-ready={}", path.display())])).unwrap().unwrap();
        let readiness = Readiness::default();
        let ready = readiness.condition("datapath");
        let story = async {
            tokio::time::sleep(Duration::from_secs(60)).await;
            assert!(!path.exists(), "pods would fail");
            ready.ready();
        };
        tokio::join!(file.write_when(readiness), story);
        let conf: Value = serde_json::from_str(&fs::read_to_string(&path).unwrap()).unwrap();
        assert_eq!((&conf["cniVersion"], &conf["plugins"][0]["type"]), (&json!("1.0.0"), &json!("causeway-cni")));
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_configuration_of_the_users_is_checked() {
        let folder = tempfile::tempdir().unwrap();
        let source = folder.path().join("chain.conflist");
        let read = || {
            let words = ["--write-cni-conf-when-ready=/x".to_owned(), format!("--read-cni-conf={}", source.display())];
            File::of(&args(&words.each_ref().map(String::as_str))).map(|file| file.unwrap().content)
        };
        assert!(read().unwrap_err().to_string().contains("chain.conflist"));
        fs::write(&source, "{}").unwrap();
        assert!(read().unwrap_err().to_string().contains("names no plugin"));
        fs::write(&source, r#"{"plugins":[{"type":"causeway-cni"},{"type":"portmap"},{"type":"bandwidth"}]}"#).unwrap();
        let ours = json!({"type": "causeway-cni", "capabilities": {"bandwidth": true}});
        assert_eq!(read().unwrap()["plugins"], json!([ours, {"type": "portmap"}]));
    }
}
