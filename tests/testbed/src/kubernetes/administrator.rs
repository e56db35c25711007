//! Somebody who has a context for each cluster, and types commands of `causeway`.

use std::fs;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};

use super::api_server::KubeApiServer;
use super::tools::program;
use crate::{Binaries, process};

/// A kubeconfig file, and a network namespace from which all its clusters can be reached.
#[derive(Debug)]
pub struct Administrator {
    /// The path of the file. Contexts have the names of their clusters, and the first is the current one.
    pub kubeconfig: String,
    /// Where Helm keeps its caches.
    home: String,
    netns: String,
}

impl Administrator {
    /// Writes the file, beside that of the first cluster.
    pub fn new<'a>(clusters: impl IntoIterator<Item = (&'a str, &'a KubeApiServer)>) -> Result<Self> {
        let (mut lists, mut first) = ([const { Vec::new() }; 3], None);
        for (name, api) in clusters {
            let own: Value = serde_json::from_slice(&fs::read(api.kubeconfig("admin"))?)?;
            lists[0].push(json!({"name": name, "cluster": own["clusters"][0]["cluster"]}));
            lists[1].push(json!({"name": name, "user": own["users"][0]["user"]}));
            lists[2].push(json!({"name": name, "context": {"cluster": name, "user": name}}));
            first.get_or_insert(api);
        }
        let ([clusters, users, contexts], first) = (lists, first.context("there is no cluster")?);
        let file = json!({"apiVersion": "v1", "kind": "Config", "current-context": contexts[0]["name"], "clusters": clusters, "users": users, "contexts": contexts});
        fs::write(first.kubeconfig("mesh"), file.to_string())?;
        Ok(Self {
            kubeconfig: first.kubeconfig("mesh"),
            home: first.home.display().to_string(),
            netns: first.netns.clone(),
        })
    }

    /// Runs `causeway`. Arguments are separated by blanks.
    pub fn causeway(&self, arguments: &str) -> Result<String> {
        self.run(&Binaries::beside_us()?.causeway.display().to_string(), arguments)
    }

    /// Runs lines of a shell that may call kubectl.
    pub fn shell(&self, script: &str) -> Result<String> {
        let script = format!("kubectl() {{ '{}' \"$@\"; }}\n{script}", program("kubectl")?);
        let (kubeconfig, home) = (format!("KUBECONFIG={}", self.kubeconfig), format!("HOME={}", self.home));
        process::run(&self.netns, &["env", "-i", &kubeconfig, &home, "/bin/sh", "-ec", &script])
    }

    /// Runs any program so.
    pub fn run(&self, path: &str, arguments: &str) -> Result<String> {
        let (kubeconfig, home) = (format!("KUBECONFIG={}", self.kubeconfig), format!("HOME={}", self.home));
        let helm = format!("HELM_BIN={}", program("helm")?);
        // Without the caller's environment, which may name a proxy.
        let words = ["env", "-i", &kubeconfig, &home, &helm, path].into_iter().chain(arguments.split_whitespace());
        process::run(&self.netns, &words.collect::<Vec<_>>())
    }

    /// Runs a command that must fail, and say all of `parts`.
    pub fn is_refused(&self, arguments: &str, parts: &[&str]) -> Result<()> {
        match self.causeway(arguments) {
            Ok(printed) => bail!("causeway {arguments} succeeds:\n{printed}"),
            Err(error) => {
                // The first line repeats the command.
                let said = error.to_string().lines().skip(1).collect::<String>();
                ensure!(parts.iter().all(|part| said.contains(part)), "{parts:?} is not in: {error}");
                Ok(())
            }
        }
    }
}
