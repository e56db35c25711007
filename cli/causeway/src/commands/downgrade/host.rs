//! The way back for a plain host.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use api::paths;
use cli_support::output::print;
use model::Defaults;

use super::options_file::{OptionsFile, SET_ASIDE};
use super::{FLOWS_IN_0_2, applied, other_defaults, store, store_files, warn_of_open_pods};
use crate::commands::defaults::changes::{self, Options};
use crate::commands::host::Host;

/// The processes that have a file of options beside `cluster.yaml`.
const PROCESSES: [&str; 3] = ["agent", "operator", "apiserver"];

const POLL: Duration = Duration::from_millis(250);

/// What is lost with an option that is on. The others are only named.
const LOSSES: [(&str, &str); 10] = [
    ("enable-wireguard", "Traffic is no longer encrypted, and is interrupted until all hosts of the mesh are prepared"),
    ("enable-ipsec", "Traffic is no longer encrypted, and is interrupted until all hosts of the mesh are prepared"),
    ("mesh-auth-mutual-enabled", "Rules that require authentication allow nothing"),
    ("enable-hubble", "Hubble records no flows, and its relay is disabled"),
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
    applied: Option<applied::Plan>,
    store_files: Vec<store_files::Edit>,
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
        let present = bootstrap::remembered_defaults(&layout)?;
        let options = Options(bootstrap::options_of(&layout, "agent")?);
        let losses = other_defaults(present, target, |older, newer| Ok(changes::of_agents(older, newer, &options)))?;
        let mut plan = Self {
            target,
            has_other_defaults: present != target,
            files,
            applied: None,
            store_files: Vec::new(),
            store: None,
            losses,
        };
        if target == Defaults::V0_2 {
            plan.losses.push(FLOWS_IN_0_2.to_owned());
            plan.end_envoy(host, &options).await;
            let manifests = options.0.get("k8s-manifests").map(String::as_str);
            plan.applied = applied::Plan::read(&bootstrap::lib_dir(&layout)?, manifests)?;
            plan.losses.extend(plan.applied.as_ref().map(applied::Plan::loss));
            plan.store_files = store_files::Edit::all(&layout)?;
            plan.losses.extend(plan.store_files.iter().filter_map(|edit| edit.loss.clone()));
            plan.store = store::Plan::read(&layout).await?;
            plan.losses.extend(plan.store.as_ref().map(|_| store::Plan::loss(&layout)));
        }
        plan.losses.extend(plan.files.iter().flat_map(losses_of));
        if target == Defaults::V0_2 {
            warn_of_open_pods(&mut plan.losses, &options);
        }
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

    pub(super) async fn carry_out(self, host: &Host) -> Result<()> {
        let layout = host.layout();
        if let Some(store) = &self.store {
            store.carry_out(&layout).await?;
        }
        self.store_files.iter().try_for_each(store_files::Edit::carry_out)?;
        self.applied.iter().try_for_each(applied::Plan::carry_out)?;
        self.files.iter().filter(|file| file.changes()).try_for_each(OptionsFile::write)?;
        bootstrap::remember_defaults(&layout, self.target)?;
        if self.target == Defaults::V0_2 {
            tokio::task::block_in_place(|| bootstrap::disable("causeway-hubble-relay"))?;
        }
        if self.has_other_defaults || !self.store_files.is_empty() || self.files.iter().any(OptionsFile::changes) {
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
                "the files are prepared, but the agent has not started: its log says why. It must start once before you install {}, to clean up",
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
