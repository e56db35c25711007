//! The way back for a plain host.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use agent::disk_space;
use anyhow::{Context, Result, ensure};
use api::paths;
use bootstrap::Layout;
use cli_support::output::print;
use model::Defaults;
use serde_json::json;

use super::losses::Loss;
use super::marked_lines::MarkedFile;
use super::options_file::{self, OptionsFile};
use super::running_agent::RunningAgent;
use super::store_files::StoreOptions;
use super::{agents, applied, policies, store, store_files};
use crate::commands::defaults::changes::Options;
use crate::commands::host::Host;

const NO_JOINS: &str = "No host can join, because the join server of 0.2.0 knows no etcd of yours";
const UNIT_UNCHECKED: &str = "The agent does not answer, so this list lacks what its command line or its environment turns on. If \
    that is encryption, pods lose their way to other hosts under 0.2.0";
const HOW_TO_UNDO: &str =
    "After the next upgrade, `causeway prepare-downgrade --undo` brings options and defaults back";

/// Bytes for the files that the preparation writes, and for the agent's start afterwards.
const MIN_FREE: u64 = 2 * disk_space::MIN_FREE;

const POLL: Duration = Duration::from_millis(250);

pub(super) struct Plan {
    target: Defaults,
    has_other_defaults: bool,
    /// `cluster.yaml` comes first.
    files: Vec<OptionsFile>,
    applied: Option<applied::Plan>,
    /// Those of the store and of its clients.
    store_files: Option<[MarkedFile; 2]>,
    store: Option<store::Plan>,
    pub(super) losses: Vec<Loss>,
}

impl Plan {
    pub(super) async fn read(host: &Host, target: Defaults) -> Result<Self> {
        let layout = host.layout();
        ensure!(
            bootstrap::membership(&layout)?.is_some(),
            "this host is in no cluster; for Kubernetes, give --context"
        );
        [layout.config.clone(), bootstrap::lib_dir(&layout)?].iter().try_for_each(|folder| check_room(folder))?;
        let read = |path: PathBuf| OptionsFile::read(&path, target);
        let files: Vec<_> = options_file::paths(&layout).into_iter().map(read).collect::<Result<_>>()?;
        let present = bootstrap::remembered_defaults(&layout)?;
        let agent = RunningAgent::ask(host).await;
        let is_unchecked = agent.is_none() && target == Defaults::V0_2;
        let agent = agent.unwrap_or_default();
        agent.check_unit(target, &layout).context("nothing is changed")?;
        agent.check_lib_dir(&layout).context("nothing is changed")?;
        let options = options_in_force(host, &agent).await?;
        let mut losses = agents::losses(&options, present, target);
        losses.extend(is_unchecked.then(|| Loss::of_security(UNIT_UNCHECKED)));
        losses.extend(files.iter().filter_map(OptionsFile::loss));
        let has_other_defaults = present != target;
        let mut plan =
            Self { target, has_other_defaults, files, applied: None, store_files: None, store: None, losses };
        if has_other_defaults {
            plan.files[0].file.set_on_undo("defaults-of", &json!(present.to_string()));
        }
        if target == Defaults::V0_2 {
            // Envoy outlives its agent, and 0.2.0 would never end it.
            if options.is_on(agents::ENVOY) {
                plan.files[0].file.set(agents::ENVOY, &json!(false))?;
            }
            plan.applied = applied::Plan::of_host(&layout).await?;
            plan.losses.extend(plan.applied.as_ref().and_then(applied::Plan::doubt));
            plan.losses.extend(plan.applied.as_ref().map(applied::Plan::loss));
            plan.losses.extend(plan.applied.as_ref().and_then(|applied| policies::loss(&applied.all_objects())));
            plan.read_store(&layout).await?;
        }
        Ok(plan)
    }

    async fn read_store(&mut self, layout: &Layout) -> Result<()> {
        let options = StoreOptions::of(MarkedFile::read(&layout.store())?)?;
        self.losses.extend(options.loss.map(Loss::other));
        if options.had_peers {
            let store = store::Plan::read(layout).await?;
            self.losses.push(Loss::other(store.loss()));
            self.store = Some(store);
        }
        self.losses.extend(layout.has_own_etcd().then(|| Loss::other(NO_JOINS)));
        self.store_files = Some([options.file, store_files::client_options(layout)?]);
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
            None => drop(applied::remove(&layout)?),
        }
        let files = || self.files.iter().map(|options| &options.file).chain(self.store_files.iter().flatten());
        files().try_for_each(MarkedFile::write)?;
        bootstrap::remember_defaults(&layout, self.target)?;
        if self.target == Defaults::V0_2 {
            tokio::task::block_in_place(|| bootstrap::disable("causeway-hubble-relay"))?;
        }
        let is_unfinished = match RunningAgent::ask(host).await {
            Some(agent) => !agent.is_prepared(self.target),
            // An earlier run has changed the files, and nothing shows that the agent has started since.
            None => files().any(MarkedFile::has_marks),
        };
        if is_unfinished || self.has_other_defaults || files().any(MarkedFile::has_changed) {
            self.restart_agent(host).await?;
            print(&format!("{HOW_TO_UNDO}.\n"))?;
        }
        print(&format!("This host is prepared: install the package of {}.\n", self.target))
    }

    /// The agent removes from the kernel what it no longer uses. The older one would not know of it.
    async fn restart_agent(&self, host: &Host) -> Result<()> {
        tokio::task::block_in_place(|| bootstrap::restart(&["causeway-agent"]))?;
        print("Waiting for the agent. If it is stopped, or systemd does not run it, start it anew now.\n")?;
        let deadline = Instant::now() + host.wait;
        loop {
            if let Some(agent) = RunningAgent::ask(host).await {
                agent.check_unit(self.target, &host.layout()).context("this host is not prepared")?;
                if agent.is_prepared(self.target) && host.has_started().await {
                    return Ok(());
                }
            }
            ensure!(
                Instant::now() < deadline,
                "the files are changed, but the agent has not started with them: its log says why. It must do so once before you install \
                 {}, to clean up",
                self.target
            );
            tokio::time::sleep(POLL).await;
        }
    }
}

/// On a full disk the preparation would end halfway, and the agent would not start again.
fn check_room(folder: &Path) -> Result<()> {
    let is_full = disk_space::free(folder).is_ok_and(|bytes| bytes < MIN_FREE);
    ensure!(
        !is_full,
        "nothing is changed: the disk of {} is full. Make room for {} MiB at least",
        folder.display(),
        MIN_FREE >> 20
    );
    Ok(())
}

/// Those of the files, and those that the running agent has from its command line or its environment.
async fn options_in_force(host: &Host, agent: &RunningAgent) -> Result<Options> {
    let mut options = agent.options_with(bootstrap::options_of(&host.layout(), "agent")?);
    let has_envoy = has_envoy(host, &options).await;
    options.0.insert(agents::ENVOY.to_owned(), has_envoy.to_string());
    Ok(options)
}

async fn has_envoy(host: &Host, options: &Options) -> bool {
    let socket = options.0.get("socket-path").map_or(paths::SOCKET, String::as_str);
    let folder = envoy::Folder::beside(socket.as_ref());
    let answer = tokio::time::timeout(host.wait, envoy::admin::get(&folder, "/server_info")).await;
    answer.is_ok_and(|answer| answer.is_ok())
}
