//! `causeway recover`: makes this server the only member of the store, with its own data, with a snapshot, or with none.
//!
//! All checks come before the first change, and earlier data is set aside, so a run that was cut short can be repeated.

mod later_servers;
mod objections;
mod ranges;
mod rescue;
mod survey;

use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use bootstrap::{Answering, EtcdOptions, Layout, SetupOptions, files};
use kvstore_server::snapshot::{self, Changes, Restore};
use kvstore_server::{FormerMembers, RecoverError, StoredMember};
use model::ClusterName;
use wire::own::Reservation;

use self::later_servers::{LaterServers, later_servers};
use self::objections::{Position, has_later_writes, losses, may_change_soon, objection, works_elsewhere, would_go_on};
use self::ranges::reserve_ranges;
pub(super) use self::rescue::{outdate_rescue, rescue_files};
use self::survey::Survey;
use super::cluster_snapshot::{check_origin, reserve, stale_state, stale_state_of_member, stored_identities};
use super::host::{self, Host};

const UNIT: &str = "causeway-store";
/// The revision at which a store begins after `--empty`.
const EMPTY_REVISION: i64 = 3;
/// Time in which members that can elect a leader have done so.
const ELECTION: Duration = Duration::from_secs(4);
const IS_REPLACED: &str = "this data is of a store that another one has replaced on this server. All that was written or applied \
                           since would be lost, and policies would go back";

/// Bring the store back on this server, after most servers are lost or from a snapshot
///
/// Asks the other servers first, and refuses while their store works or one of them has later writes. Afterwards they come
/// back by `causeway join ADDRESS TOKEN --server`; their pods keep running.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Go on from this snapshot; this server's data is set aside [default: go on from that data]
    #[arg(long, value_name = "FILE")]
    snapshot: Option<PathBuf>,
    /// Go on without data, if neither a server nor a snapshot has any: agents write their keys again, and applied objects are lost
    #[arg(long, conflicts_with = "snapshot")]
    empty: bool,
    /// This host's address, if it has lost the one that the store had
    #[arg(long, value_name = "IP")]
    address: Option<Ipv4Addr>,
    /// Go on although other members work or have later writes; they stop, and those writes are lost
    #[arg(long)]
    force: bool,
    /// Only check, and say what would be lost
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    host: Host,
}

/// What the store goes on from.
pub(super) enum Source {
    OwnData,
    Snapshot(PathBuf),
    Nothing,
}

/// A recovery that has passed its checks.
pub(super) struct Recovery {
    pki: PathBuf,
    data: PathBuf,
    source: Source,
    /// The IDs of the stores that this server has seen, or whose members answer.
    cluster_ids: Vec<u64>,
    former_members: FormerMembers,
    former_hosts: Vec<IpAddr>,
    cluster: ClusterName,
    replaces_working_store: bool,
    /// This server's member, if it runs.
    running: Option<Answering>,
}

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    let layout = args.host.layout();
    let options = SetupOptions {
        name: None,
        id: None,
        address: args.address,
        pool: None,
        enable_wireguard: false,
        node: host::node_name(&layout)?,
        etcd: EtcdOptions::default(),
        is_only_member: true,
    };
    let source = match args.snapshot {
        Some(file) => Source::Snapshot(file),
        None if args.empty => Source::Nothing,
        None => Source::OwnData,
    };
    let recovery = Recovery::check(&layout, &options, source, args.force).await?;
    if args.dry_run {
        eprintln!("nothing is changed");
        return Ok(ExitCode::SUCCESS);
    }
    let must_wait = recovery.replaces_working_store;
    let was_retired = kvstore_server::is_retired(&recovery.data);
    recovery.carry_out(&layout).await?;
    if was_retired {
        // They may have forgotten the address of a member that was removed.
        tokio::task::block_in_place(|| bootstrap::restart(bootstrap::of_server(&layout)))?;
        eprintln!(
            "if this server's member had been removed, the other hosts find it only by the `causeway join` below"
        );
    }
    let started = super::up::set_up(&args.host, &options).await?;
    if must_wait {
        wait_for_former_members(&layout).await?;
    }
    Ok(started)
}

/// They stop when they next call this member. Until then they would acknowledge writes that are lost.
async fn wait_for_former_members(layout: &Layout) -> Result<()> {
    let began = runtime::now();
    loop {
        let members = Survey::take(layout).await?.members;
        let own = members.iter().find(|member| member.is_own).map(|member| member.cluster_id);
        match members.iter().find(|member| member.has_leader && own.is_some_and(|own| own != member.cluster_id)) {
            None => return Ok(()),
            Some(Answering { host, .. }) if runtime::now() - began > 3 * ELECTION => bail!(
                "the store is recovered, but the former one still works on {host}, which does not reach this server's TCP port \
                 2380. Run `systemctl disable --now {UNIT}` on the other servers"
            ),
            Some(_) => runtime::sleep(ELECTION / 20).await,
        }
    }
}

// === impl Recovery ===

impl Recovery {
    /// Changes nothing, and says what will be lost.
    pub(super) async fn check(layout: &Layout, options: &SetupOptions, source: Source, force: bool) -> Result<Self> {
        ensure!(
            layout.store().exists(),
            "this host has no store: run the command on a server, or put a server's /etc/causeway here"
        );
        bootstrap::check_set_up(layout, options)?;
        let cluster = bootstrap::membership(layout)?.context("this host is in no cluster")?.own.name;
        let data = super::downgrade::data_dir(layout)?;
        if !matches!(source, Source::Snapshot(_)) && rescue::only_copy(&data).exists() {
            rescue::check_none_is_left(Survey::take(layout).await?.members.iter().find(|member| member.is_own), &data)?;
        }
        let saved = match &source {
            Source::OwnData => {
                let has_files = kvstore_server::has_member(&data)? || kvstore_server::is_retired(&data);
                ensure!(
                    has_files || Survey::take(layout).await?.members.iter().any(|member| member.is_own),
                    "{} has no data to go on from: run the command on another server, or give --snapshot or --empty",
                    data.display()
                );
                None
            }
            Source::Snapshot(file) => {
                let revision = snapshot::summary(file)?.revision;
                check_origin(file, &cluster).context("nothing is changed")?;
                Some(revision)
            }
            Source::Nothing => Some(EMPTY_REVISION),
        };
        // The start would renew them too, and the member would then stop those that it could not ask.
        bootstrap::renew_early_certificates(layout)?;
        let mut survey = Survey::take(layout).await?;
        if may_change_soon(&survey.members) {
            tokio::time::sleep(ELECTION).await;
            survey = Survey::take(layout).await?;
        }
        let Survey { members, silent, obstacle, .. } = &survey;
        let own = survey.own_position();
        let kept = match (saved, own) {
            (Some(revision), _) => Position { cluster_id: 0, revision, log_end: None },
            (None, Some(own)) => own,
            (None, None) => stored_position(&data).await?,
        };
        if let Some(host) = would_go_on(members) {
            bail!(
                "nothing is changed: this server is no member of the store on {host}, so that would go on as a second one. Run the \
                 command there, or first run `systemctl disable --now causeway-store` on all servers of that store"
            );
        }
        let found = match source {
            Source::OwnData => objection(&survey, Some(kept)),
            Source::Snapshot(_) => objection(&survey, None),
            Source::Nothing => objection(&survey, Some(kept)).or(own_data(own, &data).await),
        };
        let found = found.or_else(|| obstacle.clone()).or_else(|| stopped_by_unknown_store(layout, &data));
        let is_replaced = bootstrap::replaced_stores(layout, &data)?.contains(&kept.cluster_id);
        let found = found.or_else(|| is_replaced.then(|| IS_REPLACED.to_owned()));
        let LaterServers { members: later, to_call } = later_servers(layout, &cluster, &source, &data, members).await?;
        let found = found.or_else(|| later.iter().find(|member| member.has_leader).map(works_elsewhere));
        let is_ahead = |member: &&Answering| !matches!(source, Source::Snapshot(_)) && member.revision > kept.revision;
        let found = found.or_else(|| later.iter().find(is_ahead).map(|member| has_later_writes(member, kept.revision)));
        if let Some(objection) = found.filter(|_| !force) {
            bail!(
                "nothing is changed: {objection}. With --force, `causeway recover` goes on all the same; other members then stop"
            );
        }
        if !silent.is_empty() {
            eprintln!(
                "no member answers at {}: if one runs behind a firewall, it stops when that opens",
                silent.join(", ")
            );
        }
        let is_unasked = own.is_none() && saved.is_some() && kvstore_server::has_member(&data).unwrap_or_default();
        let stored = if is_unasked { stored_position(&data).await.ok() } else { None };
        eprintln!("{}", losses(members, stored, kept.revision));
        if !matches!(source, Source::OwnData) {
            eprintln!(
                "applied objects that the store then lacks stay in force only on the hosts that have them; once such a host is \
                 back, `causeway status` says how to write them back"
            );
        }
        let mut cluster_ids = bootstrap::store_ids(&layout.pki())?;
        cluster_ids.extend(members.iter().chain(&later).map(|member| member.cluster_id));
        let mut peer_urls = bootstrap::known_peer_urls(layout)?;
        if bootstrap::may_have_other_servers(layout) {
            peer_urls.extend(later.iter().filter_map(Answering::peer_url));
        }
        // An only server that goes on where it was replaces nothing, so its store keeps its ID.
        if peer_urls.is_empty()
            && matches!(source, Source::OwnData)
            && !kvstore_server::is_retired(&data)
            && !is_replaced
        {
            cluster_ids.clear();
        }
        let former_members = FormerMembers::with(&data, peer_urls);
        let replaces_working_store = members.iter().any(|member| !member.is_own && member.has_leader);
        Ok(Self {
            pki: layout.pki(),
            data,
            source,
            cluster_ids,
            former_members,
            former_hosts: to_call,
            cluster,
            replaces_working_store,
            running: members.iter().find(|member| member.is_own).cloned(),
        })
    }

    /// For an only member that moves to another address. This machine may be a copy, whose original must stop when it returns.
    pub(super) async fn of_move(layout: &Layout, options: &SetupOptions) -> Result<Option<Self>> {
        let may_move = options.address.is_some() && options.is_only_member && layout.store().exists();
        if !may_move || bootstrap::lost_address(layout)?.is_none() {
            return Ok(None);
        }
        bootstrap::check_set_up(layout, options)?;
        let data = super::downgrade::data_dir(layout)?;
        let mut members = Survey::take(layout).await?.members;
        let running = members.iter().find(|member| member.is_own).cloned();
        rescue::check_none_is_left(running.as_ref(), &data)?;
        if running.is_none() && !kvstore_server::has_member(&data)? {
            return Ok(None);
        }
        let replaced = bootstrap::replaced_stores(layout, &data)?;
        if running.is_none() && !replaced.is_empty() && replaced.contains(&stored_position(&data).await?.cluster_id) {
            bail!(
                "nothing is changed: {IS_REPLACED}. To accept that, run `causeway recover --force` with this --address"
            );
        }
        let cluster = bootstrap::membership(layout)?.context("this host is in no cluster")?.own.name;
        let later = later_servers(layout, &cluster, &Source::OwnData, &data, &members).await?;
        members.extend(later.members);
        if let Some(Answering { host, .. }) = members.iter().find(|member| !member.is_own) {
            bail!(
                "nothing is changed: this host has the files of the server at {host}, whose store runs. To take its place and lose its \
                 later writes, run `causeway recover --force` with this --address"
            );
        }
        eprintln!(
            "if this machine is a copy, its original stops when it returns, and the writes since the copy are lost. It cannot know \
             of servers that have joined since: if one still runs, stop this store and run `causeway join ADDRESS TOKEN --server`"
        );
        Ok(Some(Self {
            former_members: FormerMembers::with(&data, bootstrap::known_peer_urls(layout)?),
            former_hosts: later.to_call,
            pki: layout.pki(),
            data,
            source: Source::OwnData,
            cluster_ids: bootstrap::store_ids(&layout.pki())?,
            cluster,
            replaces_working_store: false,
            running,
        }))
    }

    /// Leaves the store stopped, unless it fails.
    pub(super) async fn carry_out(self, layout: &Layout) -> Result<()> {
        self.carry_out_quietly(layout).await?;
        eprintln!(
            "this host's member is now the only one of the store. Other servers come back by `causeway join ADDRESS TOKEN \
             --server`, with the token of `causeway token --server`"
        );
        Ok(())
    }

    /// The same without a word of other servers.
    pub(super) async fn carry_out_quietly(mut self, layout: &Layout) -> Result<()> {
        let rescued = match (&self.source, &self.running) {
            (Source::OwnData, Some(own)) => rescue::save(layout, own, &self.data).await?,
            _ => None,
        };
        match rescued {
            None => self.change_data()?,
            Some(file) => self.go_on_from_files_or(&file)?,
        }
        self.remove_needless_rescue()?;
        outdate_rescue(&self.data)
    }

    /// A saved memory that the store has not gone on from may be the only copy of its writes.
    fn remove_needless_rescue(&self) -> Result<()> {
        match &self.source {
            Source::OwnData => files::remove(&rescue::spare(&self.data)),
            Source::Snapshot(used) => {
                let saved = rescue_files(&self.data);
                saved.iter().filter(|file| is_same_file(used, file)).try_for_each(|file| files::remove(file))
            }
            Source::Nothing => Ok(()),
        }
    }

    /// `rescued` is a snapshot of what the member had in memory.
    fn go_on_from_files_or(&mut self, rescued: &Path) -> Result<()> {
        let only_copy = rescue::only_copy(&self.data);
        // What is left of lost files may load, and lack the end of the log.
        if rescued != only_copy {
            // The member takes some seconds to notice that its files are gone.
            let is_loss = |error: &RecoverError| error.is_damage() || matches!(error, RecoverError::NothingToKeep);
            match self.change_data() {
                Err(error) if error.downcast_ref().is_some_and(is_loss) => {}
                done => return done.with_context(|| format!("the member's data is also in {}", rescued.display())),
            }
            std::fs::rename(rescued, &only_copy).with_context(|| format!("rename {}", rescued.display()))?;
        }
        eprintln!("the member's files cannot be used, so the store goes on from what it had in memory");
        self.source = Source::Snapshot(only_copy.clone());
        self.change_data().with_context(|| format!("go on by `causeway recover --snapshot {}`", only_copy.display()))
    }

    fn change_data(&self) -> Result<()> {
        tokio::task::block_in_place(|| {
            // The snapshot's hosts are not restored, so a second run on the new data could not tell them.
            bootstrap::note_former_hosts(&self.pki, &self.former_hosts)?;
            bootstrap::disable(UNIT)?;
            let identities = stored_identities(&self.data, &self.cluster);
            let done = match &self.source {
                Source::OwnData => self.go_on_alone(&identities),
                Source::Snapshot(file) => self.restore(file, identities),
                Source::Nothing => self.begin_empty(&identities),
            };
            let done = done.and_then(|()| self.former_members.write(&self.data).context("note the former members"));
            let done = done
                .and_then(|()| bootstrap::choose_store(&self.pki, &kvstore_server::inspect(&self.data)?.cluster_ids));
            let runs_by_hand = |error: &anyhow::Error| matches!(error.downcast_ref(), Some(RecoverError::Locked(_)));
            let may_start =
                done.as_ref().is_err_and(|error| !runs_by_hand(error)) && !rescue::only_copy(&self.data).exists();
            if may_start && kvstore_server::has_member(&self.data)? {
                // The first error is the one to tell.
                drop(bootstrap::enable(&[UNIT]));
            }
            done.with_context(|| format!("recover the store in {}", self.data.display()))
        })
    }

    fn go_on_alone(&self, identities: &Reservation) -> Result<()> {
        let mut changes = stale_state_of_member(&self.cluster, identities);
        let ranges = snapshot::keys_of_stopped(&self.data, &[wire::own::ipam_nodes_prefix(&self.cluster)])?;
        reserve_ranges(&self.cluster, ranges, &mut changes);
        Ok(kvstore_server::force_new_cluster(&self.data, &self.cluster_ids, &changes)?)
    }

    fn restore(&self, file: &Path, identities: Reservation) -> Result<()> {
        let mut changes = stale_state(file, Some(&self.cluster), identities)?;
        reserve_ranges(
            &self.cluster,
            snapshot::keys(file, &[wire::own::ipam_nodes_prefix(&self.cluster)])?,
            &mut changes,
        );
        self.replace_data(|to| snapshot::restore(file, &Restore { changes, ..to.clone() }).map(drop))
    }

    fn begin_empty(&self, identities: &Reservation) -> Result<()> {
        // No store has this ID, so the operator knows that hosts have ranges of which it knows nothing.
        let first_store = (wire::own::ipam_first_store_key(&self.cluster), b"0".to_vec());
        let added = vec![first_store, reserve(&self.cluster, identities)];
        let changes = Changes { added, ..Changes::default() };
        self.replace_data(|to| snapshot::restore_empty(&Restore { changes, ..to.clone() }))
    }

    fn replace_data(&self, create: impl FnOnce(&Restore) -> Result<(), snapshot::SnapshotError>) -> Result<()> {
        let mut former_clusters = match kvstore_server::inspect(&self.data) {
            Err(running @ RecoverError::Locked(_)) => return Err(running.into()),
            // Data that is missing or damaged is a reason to restore.
            stored => stored.map(|stored| stored.cluster_ids).unwrap_or_default(),
        };
        former_clusters.extend(&self.cluster_ids);
        former_clusters.sort_unstable();
        former_clusters.dedup();
        let restored = self.data.join("restoring");
        files::remove(&restored)?;
        if let Err(error) = create(&Restore { data_dir: restored.clone(), former_clusters, ..Restore::default() }) {
            // It may have filled the disk.
            files::remove(&restored)?;
            return Err(error.into());
        }
        if let Some(aside) = bootstrap::set_data_aside(&self.data)? {
            eprintln!("the data from before is in {}; remove it when all is well", aside.display());
        }
        // With the log last, no store starts on a half.
        for name in ["checkpoints", "wal"] {
            std::fs::rename(restored.join(name), self.data.join(name))
                .with_context(|| format!("put {name} in place"))?;
        }
        std::fs::File::open(&self.data)?.sync_all()?;
        files::remove(&restored)
    }
}

fn is_same_file(one: &Path, other: &Path) -> bool {
    matches!((one.canonicalize(), other.canonicalize()), (Ok(one), Ok(other)) if one == other)
}

/// A server whose files name no others cannot ask them, but they have called it.
fn stopped_by_unknown_store(layout: &Layout, data: &Path) -> Option<String> {
    (!bootstrap::may_have_other_servers(layout) && kvstore_server::is_retired(data)).then(|| {
        "a store on other servers has stopped this one's member, and may still work. To join it, run `causeway join ADDRESS TOKEN \
         --server`"
            .to_owned()
    })
}

/// That of a member that does not answer. systemd starts one that fails again and again, and each time it has the lock for a moment.
async fn stored_position(data: &Path) -> Result<Position> {
    let began = runtime::now();
    loop {
        match tokio::task::block_in_place(|| kvstore_server::inspect(data)) {
            Err(RecoverError::Locked(_)) if runtime::now() - began < ELECTION => runtime::sleep(ELECTION / 20).await,
            Err(RecoverError::Locked(_)) => {
                bail!(
                    "nothing is changed: this server's member runs but does not answer. Run `systemctl stop {UNIT}` first"
                )
            }
            Ok(StoredMember { cluster_ids, revision, log_end, .. }) => {
                let cluster_id = cluster_ids.last().copied().unwrap_or_default();
                return Ok(Position { cluster_id, revision, log_end: Some(log_end) });
            }
            Err(error) => {
                let spare = rescue::spare(data);
                let left = if spare.exists() {
                    format!("; an earlier run has saved {}", spare.display())
                } else {
                    String::new()
                };
                return Err(error)
                    .context(format!("nothing is changed: use another server, or give --snapshot or --empty{left}"));
            }
        }
    }
}

/// Why this server need not go on without data. `answered` is what its member has said, if that runs.
async fn own_data(answered: Option<Position>, data: &Path) -> Option<String> {
    let revision = match answered {
        Some(position) => position.revision,
        None => stored_position(data).await.ok()?.revision,
    };
    (revision > EMPTY_REVISION).then(|| format!("this server has the data of revision {revision}: leave out --empty"))
}
