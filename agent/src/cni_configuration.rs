//! Writes the network configuration for container runtimes (`--write-cni-conf-when-ready`).
//!
//! With this file a runtime reports the pod network as ready, and the node gets pods. So it is written only when the agent
//! can connect them. It stays while the agent is restarted: the node remains ready, and new pods wait.

mod chained;
mod rivals;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use runtime::Readiness;
use serde_json::{Value, json};
use statedb::Writer;
use tables::Alarm;

pub use self::rivals::restore as restore_cni_configurations;
use crate::Args;

const ALARM: &str = "cni/configuration";

/// Interval between two looks whether the agent is ready.
const EVERY: Duration = Duration::from_millis(200);
/// Interval between two looks at the directory.
const AGAIN: Duration = Duration::from_secs(2);

/// The file, and its content.
pub(crate) struct File {
    path: PathBuf,
    content: Value,
    is_exclusive: bool,
    /// A copy of the content that was written last, by which our former plugins are told from those of others.
    record: PathBuf,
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
        let record = args.lib_dir.join("cni-configuration.json");
        Ok(Some(Self { path, content, is_exclusive: args.cni_exclusive, record }))
    }

    /// Whether one of the plugins forwards host ports.
    pub(crate) fn has_host_ports(&self) -> bool {
        let mut plugins = self.content["plugins"].as_array().into_iter().flatten();
        plugins.any(|plugin| plugin["capabilities"]["portMappings"] == true)
    }

    /// Writes the file as soon as the agent is ready, and keeps it in force. Runs until the future is dropped.
    pub(crate) async fn keep(self, readiness: Readiness, alarms: Writer<Alarm>) {
        while !readiness.waiting().is_empty() {
            runtime::sleep(EVERY).await;
        }
        let mut was_damaged = false;
        loop {
            let there = fs::read(&self.path).ok().map(|text| serde_json::from_slice::<Value>(&text).ok());
            // Another installer may be in the middle of a write.
            was_damaged = there == Some(None) && !was_damaged;
            let written = if was_damaged { Ok(()) } else { self.write(there.flatten()) };
            match written.and_then(|()| rivals::settle(&self.path, self.is_exclusive)) {
                Ok(()) => drop(alarms.delete(&ALARM.into())),
                Err(error) => drop(alarms.upsert(Alarm::new(ALARM, format!("{error:#}")))),
            }
            runtime::sleep(AGAIN).await;
        }
    }

    /// `there` is what the file has now.
    fn write(&self, there: Option<Value>) -> Result<()> {
        let before: Option<Value> = fs::read(&self.record).ok().and_then(|text| serde_json::from_slice(&text).ok());
        let mut content = self.content.clone();
        if let (false, Some(there), Some(plugins)) =
            (self.is_exclusive, &there, content.get_mut("plugins").and_then(Value::as_array_mut))
        {
            plugins.extend(chained::added_by_others(there, &self.content, before.as_ref()));
        }
        if there.as_ref() != Some(&content) {
            replace(&self.path, &content)?;
            tracing::info!(file = %self.path.display(), "wrote the network configuration: the node can get pods");
        }
        if before.as_ref() != Some(&self.content) {
            replace(&self.record, &self.content)?;
        }
        Ok(())
    }
}

/// Runtimes read every file of the directory at any time, so it must appear whole.
fn replace(path: &Path, content: &Value) -> Result<()> {
    let written = atomic_file::write(path, format!("{content:#}\n"), atomic_file::PUBLIC);
    written.with_context(|| format!("cannot write the network configuration {}", path.display()))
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
mod tests;
