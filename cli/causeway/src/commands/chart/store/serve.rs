//! `causeway chart serve-store`: runs the member that the record has for this node, for as long as it has it.

use std::net::IpAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;
use std::{fs, pin::pin};

use anyhow::{Context, Result, bail};
use k8s::Connection;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::process::{Child, Command};

use super::data_dir::FirstUsers;
use super::membership::url;
use super::node::LABEL;
use super::record::{Loss, Member, Members, Origin, Record, Role, Snapshot};
use super::revoked::RevokedNames;
use super::standing::{Data, Standing};
use super::{data_dir, disk, own_address};
use crate::commands::chart::Object;

/// The time between two looks at the record.
const EVERY: Duration = Duration::from_secs(1);

#[derive(clap::Args)]
pub(crate) struct Serve {
    #[command(flatten)]
    record: Object,
    /// Name of this node
    #[arg(long, env = "K8S_NODE_NAME")]
    node_name: String,
    /// File in which the pod keeps its member's address
    #[arg(long, value_name = "FILE")]
    address_file: PathBuf,
    /// Port for clients
    #[arg(long)]
    port: u16,
    /// Port for other members
    #[arg(long)]
    peer_port: u16,
    /// Data directory of the store
    #[arg(long)]
    data_dir: PathBuf,
    #[command(flatten)]
    revoked: RevokedNames,
    /// Let a store that is founded here serve no node until the user root has added it
    #[arg(long)]
    only_root_at_first: bool,
    /// Further flags of `causeway kvstore serve`
    #[arg(last = true)]
    flags: Vec<String>,
}

/// How the member starts.
struct Start {
    instance: String,
    address: IpAddr,
    /// For one without data: `NAME=URL` of the members that it joins.
    joins: Option<String>,
}

impl Serve {
    pub(crate) async fn run(self) -> Result<ExitCode> {
        let connection = Connection::open(&self.record.api_server).await?;
        let mut terminated = pin!(runtime::terminated());
        // A container that restarts in its pod does not need the API server.
        let mut resumed = self.resume();
        let mut is_damaged = false;
        loop {
            let start = tokio::select! {
                _ = &mut terminated => return Ok(ExitCode::SUCCESS),
                start = self.wait_for_start(&connection, resumed.take(), std::mem::take(&mut is_damaged)) => start,
            };
            let mut store = self.spawn(&start)?;
            tokio::select! {
                _ = &mut terminated => return stop(store).await,
                () = self.wait_for_removal(&connection, &start.instance) => drop(stop(store).await?),
                ended = store.wait() => {
                    // One that has retired or is damaged is replaced, or takes a snapshot. For other failures Kubernetes shows the
                    // error, and waits longer each time.
                    let has_succeeded = ended?.success();
                    is_damaged = !has_succeeded && tokio::task::block_in_place(|| disk::is_damaged(&self.data_dir));
                    if is_damaged || kvstore_server::is_retired(&self.data_dir) {
                        continue;
                    }
                    return Ok(if has_succeeded { ExitCode::SUCCESS } else { ExitCode::FAILURE });
                }
            }
        }
    }

    fn resume(&self) -> Option<Start> {
        let address = fs::read_to_string(&self.address_file).ok()?.parse().ok().filter(own_address::is_local)?;
        let instance = fs::read_to_string(data_dir::instance_file(&self.data_dir)).ok()?;
        let has_run: u64 = fs::read_to_string(self.member_file()).ok()?.parse().ok()?;
        let is_same = kvstore_server::stored_member_id(&self.data_dir).ok()? == has_run;
        (is_same && kvstore_server::has_member(&self.data_dir).ok()?).then_some(Start {
            instance,
            address,
            joins: None,
        })
    }

    async fn wait_for_start(&self, connection: &Connection, resumed: Option<Start>, is_damaged: bool) -> Start {
        if let Some(start) = resumed {
            // A pod also outlives a reboot, for which the disk may have been put back.
            let record = tokio::time::timeout(2 * EVERY, self.read(connection)).await;
            if !record.is_ok_and(|record| record.is_ok_and(|record| self.is_outgrown(&record.members))) {
                return start;
            }
        }
        let mut said = String::new();
        let mut reader = disk::Reader::default();
        loop {
            match self.prepare(connection, is_damaged, &mut reader).await.map_err(|error| format!("{error:#}")) {
                Ok(start) => return start,
                Err(reason) if reason == said => {}
                Err(reason) => {
                    eprintln!("waiting: {reason}");
                    said = reason;
                }
            }
            runtime::sleep(EVERY).await;
        }
    }

    /// Makes disk and record ready for the start, or says what the member waits for.
    async fn prepare(&self, connection: &Connection, is_damaged: bool, reader: &mut disk::Reader) -> Result<Start> {
        let record = self.read(connection).await?;
        let mut members = record.members.clone();
        let own = members.get_mut(&self.node_name).context("the placer has no member for this node")?;
        let address = match own.address.filter(own_address::is_local) {
            Some(address) => address,
            None => own_address::find(connection, &self.node_name).await?,
        };
        let data = match tokio::task::block_in_place(|| data_dir::compare(&self.data_dir, own, is_damaged, reader))? {
            Data::Own if own.loss.is_none() && self.is_outgrown(&record.members) => Data::Outgrown,
            data => data,
        };
        match Standing::of(own, data, address) {
            Standing::ReplacesStore => own.snapshot = Some(Snapshot::InPlace),
            Standing::Lost => tokio::task::block_in_place(|| reader.report(&self.data_dir, own)),
            Standing::Runs => {
                if data == Data::Earlier {
                    if own.is_founder() {
                        self.revoked.check_are_known(connection, &self.record.namespace).await?;
                    }
                    // Once the data is set aside, nothing would remind of it.
                    if let Some(loss) = self.loss_by_start(own, &record)? {
                        record.tell_loss(connection, &loss).await?;
                    }
                    data_dir::take(&self.data_dir, own, self.first_users())?;
                }
                if own.origin == Origin::Nothing && self.only_root_at_first {
                    data_dir::create_with_only_root(&self.data_dir)?;
                }
                own.address = Some(address);
            }
        }
        let own = own.clone();
        record.write(connection, &members).await?;
        match own.loss {
            _ if own.snapshot == Some(Snapshot::InPlace) => {
                bail!("a snapshot was restored here, so the placer must found the store anew with it")
            }
            Some(Loss::Data) => bail!("this member's data is gone, so the placer must replace it"),
            Some(Loss::Mismatch) => bail!(
                "the record does not fit this node's address or data, so the placer must replace its member or go on from it"
            ),
            None if own.id.is_none() && !own.is_founder() => bail!("the placer has not added this member yet"),
            None => fs::write(&self.address_file, address.to_string()).context("write --address-file")?,
        }
        Ok(Start { joins: (!own.is_founder()).then(|| self.peers(&members)), instance: own.instance, address })
    }

    /// The placer knows nothing of the disk of a Node that was registered anew.
    fn loss_by_start(&self, own: &Member, record: &Record) -> Result<Option<String>> {
        let began_empty = record.members.values().any(|member| member.origin == Origin::Nothing);
        let is_untold = began_empty && !record.tells_of_loss;
        Ok((is_untold && data_dir::is_of_other_installation(&self.data_dir, own)?).then(|| {
            format!(
                "the store began empty, because no Node had the label {LABEL}. The earlier data of {} is in data.before-move there",
                self.node_name
            )
        }))
    }

    fn first_users(&self) -> FirstUsers {
        if self.only_root_at_first { FirstUsers::Root } else { FirstUsers::AsStored }
    }

    fn is_outgrown(&self, members: &Members) -> bool {
        let mut others = members.iter().filter(|(node, _)| **node != self.node_name);
        others.any(|(_, other)| other.role == Some(Role::Voter))
            && tokio::task::block_in_place(|| disk::is_only_voter(&self.data_dir))
    }

    fn peers(&self, members: &Members) -> String {
        let added = members.iter().filter(|(_, member)| member.id.is_some());
        let peers = added.filter_map(|(node, member)| Some(format!("{node}={}", url(member.address?, self.peer_port))));
        peers.collect::<Vec<_>>().join(",")
    }

    fn spawn(&self, start: &Start) -> Result<Child> {
        let mut store = Command::new(std::env::current_exe().context("find this program")?);
        store.args(["kvstore", "serve", "--name", &self.node_name, "--data-dir"]).arg(&self.data_dir);
        store.args(["--listen-client-urls", &url(start.address, self.port)]);
        let peer_url = url(start.address, self.peer_port);
        store.args(["--listen-peer-urls", &peer_url, "--initial-advertise-peer-urls", &peer_url]);
        if let Some(members) = &start.joins {
            store.args(["--initial-cluster-state=existing", "--initial-cluster", members]);
        }
        store.args(&self.flags).kill_on_drop(true).spawn().context("start the store")
    }

    /// The others may have gone on without this member, which it would never hear from them.
    async fn wait_for_removal(&self, connection: &Connection, instance: &str) {
        let mut is_noted = false;
        loop {
            // A new member has its ID a moment after its start.
            if !is_noted && let Ok(id) = kvstore_server::stored_member_id(&self.data_dir) {
                is_noted = fs::write(self.member_file(), id.to_string()).is_ok();
            }
            if let Ok(Record { members, .. }) = self.read(connection).await
                && !members.is_empty()
                && members.get(&self.node_name).is_none_or(|own| own.instance != instance)
            {
                return;
            }
            runtime::sleep(2 * EVERY).await;
        }
    }

    async fn read(&self, connection: &Connection) -> Result<Record> {
        Record::read(connection, &self.record.namespace, &self.record.name).await
    }

    /// The ID of the member that this pod has run.
    fn member_file(&self) -> PathBuf {
        self.address_file.with_extension("member")
    }
}

async fn stop(mut store: Child) -> Result<ExitCode> {
    if let Some(pid) = store.id() {
        kill(Pid::from_raw(pid.try_into()?), Signal::SIGTERM).context("stop the store")?;
    }
    Ok(if store.wait().await?.success() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
