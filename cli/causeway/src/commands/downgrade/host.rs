//! The way back for a plain host.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use api::paths;
use bootstrap::files;
use cli_support::output::print;
use model::Defaults;
use serde_json::Value;

use super::options_file::{OptionsFile, SET_ASIDE};
use super::{FLOWS_IN_0_2, other_defaults, store};
use crate::commands::defaults::changes::{self, Options};
use crate::commands::host::Host;

/// The processes that have a file of options beside `cluster.yaml`.
const PROCESSES: [&str; 3] = ["agent", "operator", "apiserver"];

/// The name of the applied objects' copy among the manifests.
const COPY: &str = "applied-before-downgrade.json";

const POLL: Duration = Duration::from_millis(250);

/// What is lost with an option that is on. The others are only named.
const LOSSES: [(&str, &str); 10] = [
    ("enable-wireguard", "Traffic is no longer encrypted, and is interrupted until all hosts of the mesh are prepared"),
    ("enable-ipsec", "Traffic is no longer encrypted, and is interrupted until all hosts of the mesh are prepared"),
    ("mesh-auth-mutual-enabled", "Rules that require authentication allow nothing"),
    ("enable-hubble", "Hubble records no flows"),
    (
        "enable-service-dns",
        "Pods that were started with this host as their name server resolve no names until they are started again",
    ),
    ("enable-host-port", "Published ports of containers are served only with kube-proxy-replacement"),
    ("enable-bgp-control-plane", "Routers lose the routes that BGP gave them"),
    ("enable-ingress-controller", "Ingresses are not served"),
    ("enable-gateway-api", "Gateways are not served"),
    ("enable-local-redirect-policy", "Local redirects end"),
];

pub(super) struct Plan {
    target: Defaults,
    has_other_defaults: bool,
    /// `cluster.yaml` comes first.
    files: Vec<OptionsFile>,
    /// From where to where the applied objects are copied.
    applied: Option<(PathBuf, PathBuf)>,
    store: Option<store::Plan>,
    pub(super) losses: Vec<String>,
}

impl Plan {
    pub(super) async fn read(host: &Host, target: Defaults) -> Result<Self> {
        let layout = host.layout();
        ensure!(
            bootstrap::membership(&layout)?.is_some(),
            "this host is in no cluster; for Kubernetes, give --context"
        );
        let paths = [layout.cluster()].into_iter().chain(PROCESSES.map(|process| layout.process(process)));
        let files = paths.map(|path| OptionsFile::read(&path, target)).collect::<Result<_>>()?;
        let (present, options) =
            (bootstrap::remembered_defaults(&layout)?, Options(bootstrap::options_of(&layout, "agent")?));
        let losses = other_defaults(present, target, |older, newer| Ok(changes::of_agents(older, newer, &options)))?;
        let mut plan =
            Self { target, has_other_defaults: present != target, files, applied: None, store: None, losses };
        if target == Defaults::V0_2 {
            plan.losses.push(FLOWS_IN_0_2.to_owned());
            plan.end_envoy(host, &options).await;
            plan.copy_applied_objects(host, &options)?;
            plan.store = store::Plan::read(&layout).await?;
            plan.losses.extend(plan.store.as_ref().map(|_| store::Plan::loss(&layout)));
        }
        plan.losses.extend(plan.files.iter().flat_map(losses_of));
        Ok(plan)
    }

    /// Envoy outlives its agent, and 0.2.0 would never end it.
    async fn end_envoy(&mut self, host: &Host, options: &Options) {
        let socket = options.0.get("socket-path").map_or(paths::SOCKET, String::as_str);
        let folder = envoy::Folder::beside(socket.as_ref());
        if tokio::time::timeout(host.wait, envoy::admin::get(&folder, "/server_info")).await.is_ok_and(|it| it.is_ok())
        {
            self.files[0].add("enable-l7-proxy", "false");
            self.losses.push("Envoy ends, so ports with rules for HTTP or TLS allow nothing".to_owned());
        }
    }

    fn copy_applied_objects(&mut self, host: &Host, options: &Options) -> Result<()> {
        let source = bootstrap::lib_dir(&host.layout())?.join("applied.json");
        if !source.exists() {
            return Ok(());
        }
        let list =
            std::fs::read(&source).map_err(anyhow::Error::new).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
        let list: Value = list.with_context(|| format!("nothing is changed: read {}", source.display()))?;
        if list["items"].as_array().is_none_or(Vec::is_empty) {
            return Ok(());
        }
        let manifests = options.0.get("k8s-manifests");
        let manifests =
            manifests.context("nothing is changed: applied policies need a directory, so set k8s-manifests")?;
        let copy = PathBuf::from(manifests).join(COPY);
        self.losses.push(format!(
            "`causeway apply` and `delete` no longer reach this host. The objects as they are now stay in force, as {}; delete that \
             file after the next upgrade",
            copy.display()
        ));
        self.applied = Some((source, copy));
        Ok(())
    }

    pub(super) async fn carry_out(self, host: &Host) -> Result<()> {
        let layout = host.layout();
        if let Some(store) = &self.store {
            store.carry_out(&layout).await?;
        }
        if let Some((source, copy)) = &self.applied {
            let text = std::fs::read_to_string(source).with_context(|| format!("read {}", source.display()))?;
            files::write(copy, &text, files::PRIVATE)?;
        }
        self.files.iter().filter(|file| file.changes()).try_for_each(OptionsFile::write)?;
        bootstrap::remember_defaults(&layout, self.target)?;
        if self.target == Defaults::V0_2 {
            tokio::task::block_in_place(|| bootstrap::disable("causeway-hubble-relay"))?;
        }
        if self.has_other_defaults || self.files.iter().any(OptionsFile::changes) {
            self.restart_agent(host).await?;
        }
        print(&format!("This host is prepared: install the package of {}.\n", self.target))
    }

    /// The agent removes from the kernel what it no longer uses. The older one would not know of it.
    async fn restart_agent(&self, host: &Host) -> Result<()> {
        tokio::task::block_in_place(|| bootstrap::restart(&["causeway-agent"]))?;
        let deadline = Instant::now() + host.wait;
        while !host.has_started().await {
            ensure!(
                Instant::now() < deadline,
                "the files are prepared, but the agent does not run: start it once before you install {}, so that it cleans up",
                self.target
            );
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }
}

fn losses_of(file: &OptionsFile) -> Vec<String> {
    let refused = Options(file.refused.clone());
    let mut losses: Vec<String> =
        LOSSES.iter().filter(|(option, _)| refused.is_on(option)).map(|(_, loss)| (*loss).to_owned()).collect();
    if refused.get("tunnel-protocol") == "geneve" {
        losses.push(
            "The tunnel becomes VXLAN, so traffic is interrupted until all hosts of the mesh are prepared".to_owned(),
        );
    }
    if file.changes() {
        let names = file.refused.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
        let what = if names.is_empty() { "is changed".to_owned() } else { format!("loses {names}") };
        let path = file.path().display();
        losses.push(format!("{path} {what}. After the next upgrade, move {path}.{SET_ASIDE} back"));
    }
    losses
}
