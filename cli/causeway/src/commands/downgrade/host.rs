//! The way back for a plain host.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use api::paths;
use bootstrap::Layout;
use cli_support::output::print;
use model::Defaults;
use serde_json::json;

use super::marked_lines::MarkedFile;
use super::options_file::{self, OptionsFile};
use super::store_files::StoreOptions;
use super::{FLOWS_IN_0_2, applied, other_defaults, store, store_files, warn_of_open_devices, warn_of_open_pods};
use crate::commands::defaults::changes::{self, Options};
use crate::commands::host::Host;

const NO_JOINS: &str = "No host can join, because the join server of 0.2.0 knows no etcd of yours";
const HOW_TO_UNDO: &str =
    "After the next upgrade, `causeway prepare-downgrade --undo` brings options and defaults back";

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
    /// Those of the store and of its clients.
    store_files: Option<[MarkedFile; 2]>,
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
        let read = |path: std::path::PathBuf| OptionsFile::read(&path, target);
        let files = options_file::paths(&layout).into_iter().map(read).collect::<Result<_>>()?;
        let present = bootstrap::remembered_defaults(&layout)?;
        let options = Options(bootstrap::options_of(&layout, "agent")?);
        let losses = other_defaults(present, target, |older, newer| Ok(changes::of_agents(older, newer, &options)))?;
        let mut plan = Self {
            target,
            has_other_defaults: present != target,
            files,
            applied: None,
            store_files: None,
            store: None,
            losses,
        };
        if target == Defaults::V0_2 {
            plan.losses.push(FLOWS_IN_0_2.to_owned());
            plan.end_envoy(host, &options).await?;
            plan.applied = applied::Plan::of_host(&layout)?;
            plan.losses.extend(plan.applied.as_ref().map(applied::Plan::loss));
            plan.read_store(&layout).await?;
        }
        plan.losses.extend(plan.files.iter().flat_map(losses_of));
        if plan.has_other_defaults {
            plan.files[0].file.set_on_undo("defaults-of", &json!(present.to_string()));
        }
        if target == Defaults::V0_2 {
            warn_of_open_pods(&mut plan.losses, &options);
            warn_of_open_devices(&mut plan.losses, present, &options);
        }
        Ok(plan)
    }

    async fn read_store(&mut self, layout: &Layout) -> Result<()> {
        let options = StoreOptions::of(MarkedFile::read(&layout.store())?)?;
        self.losses.extend(options.loss);
        if options.had_peers {
            let store = store::Plan::read(layout).await?;
            self.losses.push(store.loss());
            self.store = Some(store);
        }
        self.losses.extend(layout.has_own_etcd().then(|| NO_JOINS.to_owned()));
        self.store_files = Some([options.file, store_files::client_options(layout)?]);
        Ok(())
    }

    /// Envoy outlives its agent, and 0.2.0 would never end it.
    async fn end_envoy(&mut self, host: &Host, options: &Options) -> Result<()> {
        let socket = options.0.get("socket-path").map_or(paths::SOCKET, String::as_str);
        let folder = envoy::Folder::beside(socket.as_ref());
        if tokio::time::timeout(host.wait, envoy::admin::get(&folder, "/server_info"))
            .await
            .is_ok_and(|answer| answer.is_ok())
        {
            self.files[0].file.set("enable-l7-proxy", &json!(false))?;
            self.losses.push("Envoy ends, so ports with rules for HTTP or TLS allow nothing".to_owned());
        }
        Ok(())
    }

    pub(super) async fn carry_out(self, host: &Host) -> Result<()> {
        let layout = host.layout();
        if let Some((store, [options, _])) = self.store.as_ref().zip(self.store_files.as_ref()) {
            store.carry_out(&layout, options).await?;
        }
        match &self.applied {
            Some(applied) => applied.carry_out()?,
            // 0.3.0 would find each applied object twice.
            None => applied::remove_link(&layout)?,
        }
        let files = || self.files.iter().map(|options| &options.file).chain(self.store_files.iter().flatten());
        files().try_for_each(MarkedFile::write)?;
        bootstrap::remember_defaults(&layout, self.target)?;
        if self.target == Defaults::V0_2 {
            tokio::task::block_in_place(|| bootstrap::disable("causeway-hubble-relay"))?;
        }
        if self.has_other_defaults || files().any(MarkedFile::has_changed) {
            self.restart_agent(host).await?;
            print(&format!("{HOW_TO_UNDO}.\n"))?;
        }
        print(&format!("This host is prepared: install the package of {}.\n", self.target))
    }

    /// The agent removes from the kernel what it no longer uses. The older one would not know of it.
    async fn restart_agent(&self, host: &Host) -> Result<()> {
        tokio::task::block_in_place(|| bootstrap::restart(&["causeway-agent"]))?;
        print("Waiting for the agent. If you have stopped it, start it now.\n")?;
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
    if !file.refused.is_empty() {
        let names = file.refused.keys().map(String::as_str).collect::<Vec<_>>().join(", ");
        losses.push(format!("{} loses {names}", file.file.path().display()));
    }
    losses
}
