//! Further servers: hosts that have a member of the store, an operator, a join server and the authorities' keys.
//!
//! ```text
//!   a server:   token --server ──> an authority for members, a second secret, peer options in store.yaml
//!   other host: join --server  ──> all keys, for that secret ──> its own certificates ──> a learner of the store
//!   every join server:  promotes learners, stops second stores, renews its member's certificates, and keeps secrets and the list of hosts equal on all servers
//! ```
//! Members have an authority of their own, because any certificate of the cluster's would do to act as one.

mod former_hosts;
mod own_keys;
mod own_member;
mod own_stores;
mod promotion;
mod recovery;
mod renewal;
mod second_stores;
mod shared_files;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use certificates::authority::{Authority, CertifiedKey};
use certificates::{OF_NAMED_MEMBERS, Purpose};
use etcd_client::{Client, GetOptions, MemberAddOptions, MemberListResponse};
use kvstore::{Backend, EtcdConfig, MemberState, Progress};
use model::NodeName;
use netlink::Netlink;
use serde::{Deserialize, Serialize};

use crate::accounts::ROOT;
use crate::first_host::{STORE_PORT, Writer, host_of, store_certificate};
use crate::token::Secret;
use crate::{Layout, Token, config_files, files, membership, options_of, token};

pub(crate) use former_hosts::keep_forgetting_former_hosts;
pub use former_hosts::note_former_hosts;
pub(crate) use own_keys::issue_lost;
pub use own_keys::{lost_key, replace_lost_keys};
pub(crate) use own_member::OwnMember;
pub use own_member::member_name;
use own_member::with_name;
pub use own_stores::{choose_store, replaced_stores};
pub(crate) use promotion::keep_promoting;
pub use promotion::{Promotion, promote_learners};
pub use recovery::{
    Answering, DataState, FormerData, KnownServer, ask_hosts, ask_members, known_peer_urls, known_servers,
    original_server, rejoin, save_snapshot_of, set_data_aside, store_ids,
};
pub(crate) use recovery::{INITIAL_CLUSTER, note_move};
pub(crate) use renewal::keep_renewing;
pub use renewal::renew_early_certificates;
pub(crate) use second_stores::keep_stopping_second_stores;
pub(crate) use shared_files::share;

const PEER_PORT: u16 = 2380;
/// The name of the members' authority in `pki/`, and of the secret that makes a host a server.
const MEMBERS_CA: &str = "members-ca";
pub(crate) const SECRET: &str = "server-secret";
/// What every server has in `pki/`: these never change, and [`shared_files`] has the others.
const KEYS: [&str; 3] = ["ca.key", "members-ca.crt", "members-ca.key"];
const POOL: &str = "cluster-pool-ipv4-cidr";
/// Time for one request to the store.
const STORE_TIMEOUT: Duration = Duration::from_secs(15);
/// Time for a member to say how it is.
const ASKING: Duration = Duration::from_secs(3);

/// What a new server gets from another. Never printed.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct ServerKit {
    /// Files of `pki/` by name.
    pki: BTreeMap<String, String>,
    /// All operators must hand out the same ranges.
    operator_options: String,
    pool: Option<String>,
}

/// How many members the store has.
#[derive(Debug, Clone, Copy, Default)]
pub struct MemberCount {
    /// With this server's own, unless that was removed.
    pub all: usize,
    /// Those of other servers.
    pub others: usize,
    /// This server's own does not vote.
    pub is_learner: bool,
}

/// Lets this server's store have further members, and returns the token for them. The flag says that the store must be
/// restarted, because it runs without its peer port.
///
/// # Errors
///
/// When this host is no server, or a file cannot be written.
pub fn admit_servers(layout: &Layout, node: &NodeName, renew: bool) -> Result<(Token, bool)> {
    let plain = token::current(layout)?;
    let member = membership(layout)?.context("this host is in no cluster: run `causeway up`")?;
    ensure!(
        layout.pair(ROOT).0.exists() || layout.has_own_etcd(),
        "this cluster began without users in its store: add them first, as docs/store.md says under \"Who may do what\""
    );
    own_keys::check_members_authority(layout)?;
    let options = files::read(&layout.store())?;
    if options.as_ref().is_some_and(|options| !has_peer_port(options)) {
        let address = own_address(&member.endpoints)?;
        ensure!(
            !listens(address, PEER_PORT),
            "nothing is changed: the store needs {address}:{PEER_PORT} for further members, and another program listens there"
        );
    }
    let mut writer = Writer::new(layout);
    writer.pair(MEMBERS_CA, || Ok(Authority::create(&format!("{OF_NAMED_MEMBERS}{}", member.own.name))?.1))?;
    let path = layout.pki().join(SECRET);
    if renew || !path.exists() {
        files::write(&path, &format!("{}\n", Secret::random().text()), files::PRIVATE)?;
    }
    let token = Token { secret: Secret::of_file(&files::read(&path)?.unwrap_or_default()), ..plain };
    if layout.has_own_etcd() {
        return Ok((token, false));
    }
    let options = options.with_context(|| format!("{} is missing", layout.store().display()))?;
    let lacks_peers = !has_peer_port(&options);
    if !lacks_peers && !layout.pair("member").0.exists() {
        let name = member_name(layout)?;
        issue_member(&mut writer, layout, own_address(&member.endpoints)?, name.as_ref().unwrap_or(node))?;
    }
    if lacks_peers {
        let address = own_address(&member.endpoints)?;
        issue_member(&mut writer, layout, address, node)?;
        let named = with_name(&options, node);
        files::write_options(&layout.store(), &(named + &config_files::store_peers(&peer_url(address), &[], layout)))?;
    }
    // An earlier run may have ended before the restart.
    let runs_alone = |address| listens(address, STORE_PORT) && !listens(address, PEER_PORT);
    Ok((token, lacks_peers || own_address(&member.endpoints).is_ok_and(runs_alone)))
}

/// Whether a program of this host takes connections there.
fn listens(address: Ipv4Addr, port: u16) -> bool {
    TcpStream::connect_timeout(&SocketAddr::from((address, port)), ASKING).is_ok()
}

/// Writes all that makes a host of the cluster a server, and adds its store, if it has one, as a learner. `store.yaml` is written last, so a
/// run that was cut short can be repeated.
///
/// # Errors
///
/// When the store refuses the member, or a file cannot be written.
pub async fn become_server(layout: &Layout, kit: &ServerKit, node: &NodeName, address: Ipv4Addr) -> Result<()> {
    ensure!(
        layout.store_data.read_dir().map_or(true, |files| files.flatten().all(|file| file.file_name() == "lost+found")),
        "{} has the data of a store, and this host has no {}: put that file back, or move the data away",
        layout.store_data.display(),
        layout.store().display()
    );
    if !layout.has_own_etcd() {
        check_new_member(layout, node, address).await.context("this host stays a plain one")?;
    }
    kit.write(layout, KEYS.into_iter().chain(shared_files::NAMES))?;
    let (mut writer, authority) = (Writer::new(layout), authority(layout, "ca")?);
    let networks: Vec<_> = Netlink::open()?.addresses(None)?.into_iter().map(|(_, net)| net).collect();
    writer.replace_pair("store", &store_certificate(&authority, address, node, &networks)?)?;
    files::write(&layout.process("operator"), &kit.operator_options, files::PUBLIC)?;
    let has_pool = options_of(layout, "operator")?.contains_key(POOL);
    if let Some(pool) = kit.pool.as_ref().filter(|_| !has_pool) {
        let options = files::read(&layout.cluster())?.unwrap_or_default();
        files::write_options(&layout.cluster(), &format!("{options}{POOL}: {}\n", serde_json::json!(pool)))?;
    }
    if layout.has_own_etcd() {
        return Ok(());
    }
    // That of an earlier attempt may be from a wrong clock.
    writer.replace_pair(ROOT, &authority.issue(ROOT, &[], Purpose::Client)?)?;
    issue_member(&mut writer, layout, address, node)?;
    let members =
        tokio::time::timeout(STORE_TIMEOUT, add_learner(&root_config(layout)?, node, &peer_url(address))).await;
    let members = members.context("the store does not answer: it needs a majority of its members")??;
    let store = with_name(&config_files::store(&client_url(address), STORE_PORT, layout), node);
    files::write(
        &layout.store(),
        &(store + &config_files::store_peers(&peer_url(address), &members, layout)),
        files::PUBLIC,
    )
}

/// Waits until this server's store has caught up, and makes it the one that this host asks first and names to others.
///
/// # Errors
///
/// When it has not caught up in time.
pub async fn use_own_store(layout: &Layout, address: Ipv4Addr, wait: Duration) -> Result<()> {
    let (endpoints, began) = ([client_url(address)], runtime::now());
    let config = EtcdConfig { endpoints: endpoints.to_vec(), ..root_config(layout)? };
    let since = runtime::wall();
    while let Err(error) = is_in_sync(&config).await {
        if runtime::now() > began + wait {
            let question = format!("does a firewall let TCP {PEER_PORT} through between the servers?");
            let hint = match crate::last_error("causeway-store", since) {
                Some(logged) if !listens(address, STORE_PORT) => format!("it does not start: {logged}."),
                Some(logged) => format!("{question} It has logged: {logged}."),
                None => question,
            };
            return Err(error).context(format!(
                "this host's store has not caught up: {hint} `journalctl -u causeway-store` has its log"
            ));
        }
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
    files::write(&layout.store_admin(), &config_files::store_admin(&endpoints, layout), files::PRIVATE)?;
    files::write(&layout.store_client(), &config_files::store_client(&endpoints, layout), files::PUBLIC)?;
    // A client saves the members with its first request. Until then this host would know only its own.
    let store = kvstore::Etcd::connect(&root_config(layout)?, false)?;
    tokio::time::timeout(STORE_TIMEOUT, store.status()).await.context("the store does not answer")??;
    Ok(())
}

/// The numbers of the store's members, learners included.
///
/// # Errors
///
/// When the store does not answer.
pub async fn count_members(layout: &Layout) -> Result<MemberCount> {
    let (list, own) = (members(layout).await?, OwnMember::read(layout)?);
    let others = list.members().iter().filter(|member| !own.is(member)).count();
    let is_learner = list.members().iter().any(|member| own.is(member) && member.is_learner());
    Ok(MemberCount { all: list.members().len(), others, is_learner })
}

/// Fails if a host runs a member of the store, and so has the key of root.
pub(crate) async fn refuse_member(layout: &Layout, host: &NodeName) -> Result<()> {
    let list = members(layout).await?;
    let Some(member) = list.members().iter().find(|member| member.name() == host.as_str()) else { return Ok(()) };
    bail!(
        "{host} is a server, and has the key of root, which cannot be revoked: run `causeway leave` there. If it is gone, run \
         `causeway kvstore member remove {:x}` here, and wipe its disk",
        member.id()
    )
}

async fn members(layout: &Layout) -> Result<MemberListResponse> {
    let listing = async { anyhow::Ok(kvstore::etcd_client(&root_config(layout)?).await?.member_list().await?) };
    tokio::time::timeout(STORE_TIMEOUT, listing).await.context("the store does not answer")?
}

/// Whether this host was prepared for further servers, or is one.
pub fn may_have_other_servers(layout: &Layout) -> bool {
    admits_servers(&layout.pki())
}

/// Takes the text of `store.yaml`, in which the way back to 0.2.0 leaves these options as comments.
fn has_peer_port(options: &str) -> bool {
    options.lines().any(|line| !line.starts_with('#') && line.contains("peer-transport-security"))
}

pub(crate) fn admits_servers(pki: &Path) -> bool {
    pki.join(MEMBERS_CA).with_extension("crt").exists()
}

/// What the store would be without this server's member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WithoutMember {
    /// Enough voters are in sync.
    GoesOn,
    /// The learners must vote first: see [`promote_heirs`].
    NeedsLearners,
    /// It works, but would have no majority. The text has the states of the other members.
    Stops(String),
    /// It has no majority now.
    StaysDown(String),
}

/// Changes nothing.
///
/// # Errors
///
/// When the store does not tell its members.
pub async fn without_own_member(layout: &Layout) -> Result<WithoutMember> {
    let (list, own) = (members(layout).await?, OwnMember::read(layout)?);
    let Some(own) = list.members().iter().find(|member| own.is(member)) else { return Ok(WithoutMember::GoesOn) };
    let states = kvstore::member_states(&root_config(layout)?, ASKING).await;
    let others: Vec<_> = states.iter().filter(|member| member.name != own.name()).collect();
    let (learners, voters): (Vec<&MemberState>, Vec<_>) = others.iter().partition(|member| member.is_learner);
    let is_only_voter = voters.is_empty();
    let heirs = if is_only_voter { learners } else { voters };
    if heirs.iter().filter(|member| member.is_in_sync()).count() > heirs.len() / 2 {
        return Ok(if is_only_voter { WithoutMember::NeedsLearners } else { WithoutMember::GoesOn });
    }
    let said = others.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    let has_leader = |member: &MemberState| matches!(member.progress, Progress::InSync | Progress::Behind(_));
    Ok(if states.iter().any(has_leader) { WithoutMember::Stops(said) } else { WithoutMember::StaysDown(said) })
}

/// Lets all learners vote, so that the only voter can go.
///
/// # Errors
///
/// When the store refuses, or does not answer.
pub async fn promote_heirs(layout: &Layout) -> Result<()> {
    let root = root_config(layout)?;
    let reach =
        |learner: &etcd_client::Member| EtcdConfig { endpoints: learner.client_urls().to_vec(), ..root.clone() };
    let promoting = async { promote_learners(&mut kvstore::etcd_client(&root).await?, Promotion::All, reach).await };
    tokio::time::timeout(STORE_TIMEOUT, promoting).await.context("the store does not answer")??;
    Ok(())
}

/// Removes this server's member from the store.
///
/// # Errors
///
/// When the store refuses, or does not answer.
pub async fn remove_own_member(layout: &Layout) -> Result<()> {
    let own = OwnMember::read(layout)?;
    let mut store = kvstore::etcd_client(&root_config(layout)?).await?;
    let mut remove = async || {
        let list = store.member_list().await?;
        for member in list.members().iter().filter(|member| own.is(member)) {
            store.member_remove(member.id()).await?;
        }
        anyhow::Ok(())
    };
    let end = runtime::now() + STORE_TIMEOUT;
    // While another server leaves, the store may refuse, or lose its leader for a moment.
    loop {
        let removed = tokio::time::timeout_at(end.into(), remove()).await.context("the store does not answer")?;
        if removed.is_ok() || runtime::now() + ASKING > end {
            return removed;
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

// === impl ServerKit ===

impl ServerKit {
    pub(crate) fn read(pki: &Path) -> Result<Self> {
        let layout = Layout { config: pki.parent().unwrap_or(pki).to_owned(), ..Layout::default() };
        for name in ["ca", MEMBERS_CA] {
            authority(&layout, name)
                .with_context(|| format!("its authority {name} is damaged, so ask another server"))?;
        }
        let read = |name: &&str| Ok(((*name).to_owned(), files::read(&pki.join(name))?.unwrap_or_default()));
        Ok(Self {
            pki: KEYS.iter().chain(&shared_files::NAMES).map(read).collect::<Result<_>>()?,
            operator_options: files::read(&layout.process("operator"))?.unwrap_or_default(),
            pool: options_of(&layout, "operator")?.remove(POOL),
        })
    }

    /// A server of 0.3.0 sends a file that it has lost as an empty one.
    pub(crate) fn lost_key(&self) -> Option<&'static str> {
        KEYS.into_iter().find(|name| self.pki.get(*name).is_none_or(String::is_empty))
    }

    fn write(&self, layout: &Layout, names: impl IntoIterator<Item = &'static str>) -> Result<()> {
        names.into_iter().try_for_each(|name| {
            let text = self.pki.get(name).with_context(|| format!("the other server has not sent {name}"))?;
            files::write(&layout.pki().join(name), text, files::PRIVATE)
        })
    }

    /// The token for plain hosts, of which a new server is one first.
    pub fn plain_token(&self, of_servers: &Token) -> Token {
        let secret = Secret::of_file(self.pki.get("join-secret").map_or("", String::as_str));
        Token { secret, ..of_servers.clone() }
    }
}

/// What can be known without the keys of a server.
async fn check_new_member(layout: &Layout, node: &NodeName, address: Ipv4Addr) -> Result<()> {
    ensure!(
        own_addresses()?.contains(&IpAddr::V4(address)),
        "{address} is no address of this host, so its member could not listen there: check --address"
    );
    let config = kvstore::load_config(&layout.store_client())?;
    let listing = async { anyhow::Ok(kvstore::etcd_client(&config).await?.member_list().await?) };
    let list = tokio::time::timeout(STORE_TIMEOUT, listing).await.context("the store does not answer")??;
    refuse_taken_place(&list, node, &peer_url(address))
}

fn refuse_taken_place(list: &MemberListResponse, node: &NodeName, url: &str) -> Result<()> {
    let is_here = |member: &etcd_client::Member| member.peer_urls().iter().any(|known| known == url);
    let is_in_the_way = |member: &&etcd_client::Member| {
        member.name() == node.as_str() || (is_here(member) && !member.name().is_empty())
    };
    let Some(old) = list.members().iter().find(is_in_the_way) else { return Ok(()) };
    bail!(
        "the store has a member {} with this host's name or address, whose data is not here: remove it with `causeway \
         kvstore member remove {:x}` on another server",
        old.name(),
        old.id()
    )
}

/// Returns `NAME=URL` of all members. A learner that an earlier attempt has added at this URL is taken over.
async fn add_learner(root: &EtcdConfig, node: &NodeName, url: &str) -> Result<Vec<String>> {
    let mut store = kvstore::etcd_client(root).await?;
    let list = store.member_list().await.context("list the members of the store")?;
    refuse_taken_place(&list, node, url)?;
    if !list.members().iter().flat_map(etcd_client::Member::peer_urls).any(|known| known == url) {
        let added = store.member_add([url], Some(MemberAddOptions::new().with_is_learner())).await;
        added
            .context("add a member to the store; `causeway kvstore member list` on a server shows those that it has")?;
    }
    let others = list.members().iter().filter(|member| !member.name().is_empty());
    let others = others.flat_map(|member| member.peer_urls().iter().map(|url| format!("{}={url}", member.name())));
    Ok(others.chain([format!("{node}={url}")]).collect())
}

/// Only a member that has applied all that is committed answers a linearizable read.
async fn is_in_sync(member: &EtcdConfig) -> Result<()> {
    let config = EtcdConfig { auto_sync_interval: None, members_file: None, ..member.clone() };
    let reading = async {
        let mut store: Client = kvstore::etcd_client(&config).await?;
        anyhow::Ok(store.get("health", Some(GetOptions::new().with_count_only())).await.map(drop)?)
    };
    tokio::time::timeout(Duration::from_secs(3), reading).await.context("it does not answer")?
}

fn root_config(layout: &Layout) -> Result<EtcdConfig> {
    let (cert, key) = layout.pair(ROOT);
    Ok(EtcdConfig { cert_file: Some(cert), key_file: Some(key), ..kvstore::load_config(&layout.store_client())? })
}

pub(crate) fn issue_member(writer: &mut Writer<'_>, layout: &Layout, address: Ipv4Addr, node: &NodeName) -> Result<()> {
    let authority = authority(layout, MEMBERS_CA)?;
    writer.replace_pair("member", &authority.issue(node.as_str(), &[address.to_string()], Purpose::Server)?)?;
    writer.replace_pair("member-client", &authority.issue(node.as_str(), &[], Purpose::Client)?)
}

pub(crate) fn authority(layout: &Layout, name: &str) -> Result<Authority> {
    let (certificate, key) = layout.pair(name);
    let read = |path: &Path| files::read(path)?.with_context(|| format!("{} is missing", path.display()));
    Ok(Authority::load(&CertifiedKey { certificate: read(&certificate)?, key: read(&key)? })?)
}

fn own_addresses() -> Result<Vec<IpAddr>> {
    Ok(Netlink::open()?.addresses(None)?.into_iter().map(|(_, net)| net.addr()).collect())
}

fn own_address(endpoints: &[String]) -> Result<Ipv4Addr> {
    let addresses = own_addresses()?;
    let is_here = |address: &Ipv4Addr| addresses.contains(&IpAddr::V4(*address));
    let own = endpoints.iter().filter_map(|url| host_of(url).parse().ok()).find(is_here);
    own.with_context(|| format!("the store is at {}, which is no address of this host", endpoints.join(", ")))
}

fn client_url(address: Ipv4Addr) -> String {
    format!("https://{address}:{STORE_PORT}")
}

fn peer_url(address: Ipv4Addr) -> String {
    format!("https://{address}:{PEER_PORT}")
}
