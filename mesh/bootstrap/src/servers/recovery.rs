//! What a recovery needs of the servers: what their members say, and the way back for one that is no member any more.

use std::collections::BTreeSet;
use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use etcd_client::{GetOptions, Member, ResponseHeader};
use kvstore::EtcdConfig;
use model::NodeName;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::own_stores::{choose_store, note_own_store, read_ids, write_ids};
use super::{
    ASKING, KEYS, OwnMember, SECRET, STORE_TIMEOUT, ServerKit, add_learner, admits_servers, has_peer_port,
    issue_member, may_have_other_servers, own_addresses, peer_url, root_config, with_name,
};
use crate::accounts::ROOT;
use crate::address_change::{Move, lost_address, move_store};
use crate::first_host::{STORE_PORT, Writer, host_of};
use crate::{Address, Layout, config_files, files};

/// How the names of the folders with earlier data begin, within the data directory. That may be a mount point.
const ASIDE: &str = "before-";
/// The file in `pki/` with the IDs that the cluster's store has had, a line each. A lost disk and a snapshot do not tell them.
const STORE_IDS: &str = "store-ids";
/// The file in `pki/` with the peer URLs of the members, a line each, so that a copy of `/etc/causeway` tells who must be stopped.
const STORE_PEERS: &str = "store-peers";
/// The same for the last members that were removed or have moved, whose machines may return from a copy.
const REMOVED_PEERS: &str = "removed-peers";
/// The key with the present and the removed ones, for the servers that join later. Hosts may read nothing here.
const ALL_PEERS: &str = "causeway-servers/v1/peers";
const MAX_REMOVED_PEERS: usize = 16;
/// Each takes a file descriptor.
const ASKED_AT_ONCE: usize = 500;
pub(crate) const INITIAL_CLUSTER: &str = "initial-cluster:";

/// A member that answers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answering {
    /// Its address.
    pub host: String,
    /// Whether it runs on this host.
    pub is_own: bool,
    /// The ID of its store.
    pub cluster_id: u64,
    /// The revision that it has.
    pub revision: i64,
    /// Whether its store works.
    pub has_leader: bool,
    /// Whether its store has this server's member.
    pub knows_this_server: bool,
    /// How many members of its store vote.
    pub voters: usize,
    /// The addresses of its store's members.
    pub member_hosts: Vec<IpAddr>,
    /// What it says of its own data.
    pub data: DataState,
}

/// What a running member knows of its data.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum DataState {
    /// It knows of no fault.
    #[default]
    Sound,
    /// It has the data only until it stops.
    OnlyInMemory,
    /// The alarm CORRUPT names it.
    Differs,
}

impl Answering {
    /// Where other members call it.
    pub fn peer_url(&self) -> Option<String> {
        self.host.parse().ok().map(peer_url)
    }
}

/// What the data directory of a returning server has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FormerData {
    /// A member may run on it.
    Usable {
        /// The ID of its store; `None` while the member runs.
        store_id: Option<u64>,
    },
    /// Nothing, or nothing that is still wanted.
    Dispensable,
    /// Acknowledged writes that the store lacks, and that nobody has given up.
    LastCopy,
}

/// A machine that has or had a member.
#[derive(Debug, Clone)]
pub struct KnownServer {
    /// Its address.
    pub host: String,
    /// Whether it is this host.
    pub is_own: bool,
    /// Where members call it.
    pub peer_url: String,
}

/// Those that this server has heard of, and itself.
///
/// # Errors
///
/// When this host's files or addresses cannot be read.
pub fn known_servers(layout: &Layout) -> Result<Vec<KnownServer>> {
    if !may_have_other_servers(layout) {
        return Ok(Vec::new());
    }
    let own = own_addresses()?;
    let addresses = known_hosts(layout)?.into_iter().filter_map(|host| host.parse::<Ipv4Addr>().ok());
    let server = |address: Ipv4Addr| KnownServer {
        host: address.to_string(),
        is_own: own.contains(&IpAddr::V4(address)),
        peer_url: peer_url(address),
    };
    Ok(addresses.map(server).collect())
}

/// Asks each member that this server has heard of.
///
/// # Errors
///
/// When this host's files cannot be read.
pub async fn ask_members(layout: &Layout) -> Result<Vec<Answering>> {
    let mut hosts = known_hosts(layout)?;
    // A member that has lost its address still runs, perhaps with the only copy of the data.
    hosts.extend(lost_address(layout)?.map(|_| "localhost".to_owned()));
    ask(layout, hosts).await
}

/// Asks hosts that may have become servers since this one's files were written.
///
/// # Errors
///
/// When this host's files cannot be read.
pub async fn ask_hosts(layout: &Layout, addresses: &[IpAddr]) -> Result<Vec<Answering>> {
    let known = known_hosts(layout)?;
    let hosts = addresses.iter().filter(|address| address.is_ipv4()).map(ToString::to_string);
    let unknown: Vec<String> = hosts.filter(|host| !known.contains(host)).collect();
    let mut answers = Vec::new();
    for some in unknown.chunks(ASKED_AT_ONCE) {
        answers.extend(ask(layout, some.iter().cloned().collect()).await?);
    }
    Ok(answers)
}

async fn ask(layout: &Layout, hosts: BTreeSet<String>) -> Result<Vec<Answering>> {
    let root = admin_config(layout)?;
    let own_member = OwnMember::read(layout)?;
    let own = own_addresses()?;
    let mut asking = JoinSet::new();
    for host in hosts {
        let (config, is_own) =
            (only_at(&root, &host), host == "localhost" || host.parse().is_ok_and(|ip| own.contains(&ip)));
        let own_member = own_member.clone();
        asking.spawn(timeout(ASKING, async move {
            let mut store = kvstore::member_client(&config).await.ok()?;
            let status = store.status().await.ok()?;
            let list = store.member_list().await.ok()?;
            let knows_this_server = list.members().iter().any(|member| own_member.is(member));
            let (cluster_id, revision) = (status.header()?.cluster_id(), status.header()?.revision());
            let voters = list.members().iter().filter(|member| !member.is_learner()).count();
            let peer_urls = list.members().iter().flat_map(Member::peer_urls);
            Some(Answering {
                member_hosts: peer_urls.filter_map(|url| host_of(url).parse().ok()).collect(),
                data: data_state(&status),
                host,
                is_own,
                cluster_id,
                revision,
                has_leader: status.leader() != 0,
                knows_this_server,
                voters,
            })
        }));
    }
    let mut answers: Vec<Answering> = asking.join_all().await.into_iter().flatten().flatten().collect();
    answers.sort_by(|a, b| a.host.cmp(&b.host));
    Ok(answers)
}

fn data_state(status: &etcd_client::StatusResponse) -> DataState {
    if kvstore::has_lost_files(status) {
        DataState::OnlyInMemory
    } else if kvstore::names_as_corrupt(status, status.header().map_or(0, ResponseHeader::member_id)) {
        DataState::Differs
    } else {
        DataState::Sound
    }
}

/// Writes a snapshot of the member on `host`, also of one that has no leader.
///
/// # Errors
///
/// When the member stops answering, or `to` fails.
pub async fn save_snapshot_of(layout: &Layout, host: &str, mut to: impl std::io::Write) -> Result<()> {
    let mut member = kvstore::member_client(&only_at(&admin_config(layout)?, host)).await?;
    let silent = "the member does not answer";
    let mut parts = timeout(STORE_TIMEOUT, member.snapshot()).await.context(silent)??;
    while let Some(part) = timeout(STORE_TIMEOUT, parts.message()).await.context(silent)?? {
        to.write_all(part.blob())?;
    }
    Ok(())
}

/// The peer URLs of all members that this server has heard of. Its own is among them, for the machine that it may replace.
///
/// # Errors
///
/// When this host's files cannot be read.
pub fn known_peer_urls(layout: &Layout) -> Result<Vec<String>> {
    if !may_have_other_servers(layout) {
        return Ok(lost_address(layout)?.into_iter().map(peer_url).collect());
    }
    Ok(known_hosts(layout)?.into_iter().filter_map(|host| host.parse().ok()).map(peer_url).collect())
}

/// The address of the server whose copy this host is, if that one's member runs. Nothing in the store is this host's then.
///
/// # Errors
///
/// When this host's files cannot be read.
pub async fn original_server(layout: &Layout) -> Result<Option<Ipv4Addr>> {
    let Some(address) = lost_address(layout)? else { return Ok(None) };
    let config = only_at(&admin_config(layout)?, &address.to_string());
    let asking = async {
        let list = kvstore::member_client(&config).await.ok()?.member_list().await.ok()?;
        let id = list.header()?.member_id();
        list.members().iter().find(|member| member.id() == id).map(|member| member.name().to_owned())
    };
    // Another server may have got that address.
    let own = OwnMember::read(layout)?.name;
    let is_original = |name: &String| own.is_none_or(|own| own.as_str() == name);
    Ok(timeout(ASKING, asking).await.ok().flatten().filter(is_original).map(|_| address))
}

/// A cluster that began without users in its store has no root.
fn admin_config(layout: &Layout) -> Result<EtcdConfig> {
    if layout.pair(ROOT).0.exists() { root_config(layout) } else { Ok(kvstore::load_config(&layout.store_client())?) }
}

fn known_hosts(layout: &Layout) -> Result<BTreeSet<String>> {
    let (root, options) = (admin_config(layout)?, files::read(&layout.store())?.unwrap_or_default());
    let first_members = options.lines().filter_map(|line| line.strip_prefix(INITIAL_CLUSTER));
    let first_members = first_members.flat_map(|list| list.split(',')).map(str::to_owned);
    let peers = noted_peers(&layout.pki())?;
    let noted = first_members.chain(peers.lines().map(str::to_owned));
    let urls = kvstore::known_endpoints(&root).into_iter().chain(root.endpoints.clone()).chain(noted);
    Ok(urls.map(|url| host_of(&url).to_owned()).collect())
}

/// The IDs of the stores that this server has seen.
///
/// # Errors
///
/// When the file cannot be read.
pub fn store_ids(pki: &Path) -> Result<Vec<u64>> {
    read_ids(&pki.join(STORE_IDS))
}

/// The peer URLs of the members, a line each.
pub(super) fn noted_peers(pki: &Path) -> Result<String> {
    Ok(files::read(&pki.join(STORE_PEERS))?.unwrap_or_default())
}

/// The latest first.
pub(super) fn removed_peers(pki: &Path) -> Result<Vec<String>> {
    let text = files::read(&pki.join(REMOVED_PEERS))?.unwrap_or_default();
    Ok(text.split_whitespace().map(str::to_owned).collect())
}

/// Notes a member's former address outside its data directory, which may be lost later.
pub(crate) fn note_move(pki: &Path, Move { old, new }: Move) -> Result<()> {
    note_removed(pki, &peer_url(old), &peer_url(new))
}

/// Notes the members that one has named as it stopped. This server's files may be older than they are.
pub(super) fn note_former_peers(pki: &Path, urls: &[String]) -> Result<()> {
    let known = [removed_peers(pki)?.join("\n"), noted_peers(pki)?].join("\n");
    let is_new = |url: &&String| known.lines().all(|line| line != *url) && host_of(url).parse::<IpAddr>().is_ok();
    let new: Vec<&str> = urls.iter().filter(is_new).map(String::as_str).collect();
    note_removed(pki, &new.join("\n"), "")
}

/// Takes the peer URLs from before a change and after it, a line each.
fn note_removed(pki: &Path, before: &str, after: &str) -> Result<()> {
    let mut removed: Vec<String> = before.lines().map(str::to_owned).chain(removed_peers(pki)?).collect();
    let mut seen: BTreeSet<String> = after.lines().map(str::to_owned).collect();
    removed.retain(|url| seen.insert(url.clone()));
    let removed: String = removed.iter().take(MAX_REMOVED_PEERS).map(|url| format!("{url}\n")).collect();
    files::write(&pki.join(REMOVED_PEERS), &removed, files::PUBLIC)
}

/// Notes the store's ID and its members.
pub(super) async fn note_store(pki: &Path, root: &EtcdConfig, store: &mut etcd_client::Client) -> Result<()> {
    let list = store.member_list().await?;
    let peers: String = list.members().iter().flat_map(Member::peer_urls).map(|url| format!("{url}\n")).collect();
    let before = noted_peers(pki)?;
    if admits_servers(pki) && before != peers {
        let found = store.get(ALL_PEERS, Some(GetOptions::new().with_serializable())).await?;
        let shared = found.kvs().first().and_then(|kv| kv.value_str().ok()).unwrap_or_default();
        note_removed(pki, &format!("{before}{shared}"), &peers)?;
        files::write(&pki.join(STORE_PEERS), &peers, files::PUBLIC)?;
        let removed: String = removed_peers(pki)?.iter().map(|url| format!("{url}\n")).collect();
        // If the store takes no write now, the other servers or the next change make up for it.
        drop(timeout(ASKING, store.put(ALL_PEERS, format!("{peers}{removed}"), None)).await);
    }
    let id = list.header().context("the answer has no header")?.cluster_id();
    let known = store_ids(pki)?;
    if !known.contains(&id) {
        write_ids(&pki.join(STORE_IDS), &[&known[..], &[id]].concat())?;
    }
    let own_member = async || Ok(kvstore::member_client(&only_at(root, "localhost")).await?);
    timeout(ASKING, note_own_store(pki, id, own_member)).await.context("this server's member does not answer")?
}

/// Moves all of a member that does not run into a new folder within its data directory, and returns that.
///
/// # Errors
///
/// When a file cannot be moved. The call can be repeated.
pub fn set_data_aside(data: &Path) -> Result<Option<PathBuf>> {
    let aside = data.join(format!("{ASIDE}{}", runtime::wall().duration_since(std::time::UNIX_EPOCH)?.as_millis()));
    // Without the log first, no store starts on what is left.
    for name in ["wal", "checkpoints", "retired", "has-own-writes", "cluster-token", "former-members", "forced"]
        .into_iter()
        .filter(|name| data.join(name).exists())
    {
        files::folder(&aside)?;
        fs::rename(data.join(name), aside.join(name)).with_context(|| format!("move {name} to {}", aside.display()))?;
    }
    Ok(aside.exists().then_some(aside))
}

/// Makes a server a new member of the store on `server`, unless it is one. `data` is its data directory, and `former` says what
/// that has. Returns whether it has; its store is stopped then. `announce` is called once all checks have passed, before the first
/// change. A run that was cut short can be repeated.
///
/// # Errors
///
/// When that store does not answer or refuses, or this server's member works in another.
pub async fn rejoin(
    layout: &Layout,
    (server, kit): (&Address, &ServerKit),
    (node, address): (&NodeName, Ipv4Addr),
    (data, former): (&Path, FormerData),
    announce: impl FnOnce(),
) -> Result<bool> {
    let (root, url) = (only_at(&root_config(layout)?, &server.host), peer_url(address));
    let silent = || format!("nothing is changed: the store at {} does not answer", server.host);
    let mut store = kvstore::etcd_client(&root).await?;
    let list = timeout(STORE_TIMEOUT, store.member_list()).await.with_context(silent)?.with_context(silent)?;
    let options = files::read(&layout.store())?.unwrap_or_default();
    let cluster_id = list.header().map(ResponseHeader::cluster_id);
    // Without a peer port, its files are from before the cluster had other servers.
    if let FormerData::Usable { store_id } = former
        && has_peer_port(&options)
        && list.members().iter().any(|member| member.peer_urls().contains(&url))
    {
        // After a recovery here, the other store still lists this server, and its member would stop that store.
        let running = match store_id {
            Some(_) => None,
            None => ask_members(layout).await?.into_iter().find(|it| it.is_own),
        };
        let store_id = store_id.or(running.as_ref().map(|own| own.cluster_id));
        let silent = "nothing is changed: this server's member runs but does not answer. Run `systemctl stop causeway-store` first";
        if Some(store_id.context(silent)?) == cluster_id && running.is_none_or(|own| own.data == DataState::Sound) {
            return choose_store(&layout.pki(), cluster_id.as_slice()).map(|()| false);
        }
    }
    if let Some(original) = original_server(layout).await? {
        bail!(
            "nothing is changed: this host has the files of the server at {original}, which runs. Give it a host name of its own, \
             run `causeway leave --force` here, and repeat the command"
        );
    }
    ensure!(
        former != FormerData::LastCopy,
        "nothing is changed: this server has acknowledged writes that the other members have forgotten. To keep them, and lose what \
         the others have written since, run `causeway recover --force` here. To give them up, repeat the command with --force"
    );
    let lost = lost_address(layout)?;
    let is_here = own_addresses()?.contains(&IpAddr::V4(address));
    ensure!(
        is_here && (lost.is_some() || options.contains(&format!("//{address}:"))),
        "nothing is changed: this server's member does not listen at {address}: check --address"
    );
    let works_apart = |it: &Answering| it.is_own && it.has_leader && Some(it.cluster_id) != cluster_id;
    if ask_members(layout).await?.iter().any(works_apart) {
        bail!(
            "nothing is changed: this server's member works in another store than that of {}. To give up what that one has, run \
             `systemctl stop causeway-store` and repeat the command",
            server.host
        );
    }
    let own = OwnMember::read(layout)?;
    let is_namesake = |member: &&Member| member.name() == node.as_str();
    if let Some(namesake) = list.members().iter().filter(is_namesake).find(|member| !own.is(member)) {
        bail!(
            "nothing is changed: the store's member {node} is another machine, at {}. Give this one another host name, or, if that \
             one is gone, run `causeway kvstore member remove {node}` on a server",
            namesake.peer_urls().join(", ")
        );
    }
    announce();
    // One without a name is the learner that an earlier attempt has added.
    let is_own = |member: &&Member| own.is(member) && !member.name().is_empty();
    for id in list.members().iter().filter(is_own).map(Member::id) {
        let removed = timeout(STORE_TIMEOUT, store.member_remove(id)).await.with_context(silent)?;
        removed.context("nothing is changed: the store does not let this host's former member go")?;
    }
    tokio::task::block_in_place(|| crate::disable("causeway-store"))?;
    set_data_aside(data)?;
    choose_store(&layout.pki(), cluster_id.as_slice())?;
    // The members have another authority if their store was restored with a copy from before there was one.
    kit.write(layout, KEYS)?;
    if !layout.pki().join(SECRET).exists() {
        kit.write(layout, [SECRET])?;
    }
    if let Some(old) = lost {
        move_store(&mut Writer::new(layout), layout, node, Move { old, new: address })?;
    }
    issue_member(&mut Writer::new(layout), layout, address, node)?;
    let members =
        timeout(STORE_TIMEOUT, add_learner(&root, node, &url)).await.context("the store does not answer")??;
    let mut options = with_name(&files::read(&layout.store())?.unwrap_or_default(), node);
    if !has_peer_port(&options) {
        options += &config_files::store_peers(&url, &members, layout);
    }
    let kept: String =
        options.lines().filter(|line| !line.starts_with(INITIAL_CLUSTER)).flat_map(|line| [line, "\n"]).collect();
    files::write_options(&layout.store(), &format!("{kept}{INITIAL_CLUSTER} \"{}\"\n", members.join(",")))?;
    Ok(true)
}

/// The configuration for the member on one host.
pub(super) fn only_at(root: &EtcdConfig, host: &str) -> EtcdConfig {
    let endpoints = vec![format!("https://{host}:{STORE_PORT}")];
    EtcdConfig { endpoints, auto_sync_interval: None, members_file: None, ..root.clone() }
}
