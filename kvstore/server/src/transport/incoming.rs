//! Accepts connections of other members, and gives their messages to the core.

use std::{io, sync::Arc, time::Duration};

use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    task::JoinSet,
    time::Instant,
};

use super::{
    Network, PATIENCE, ask_for_members,
    frames::{Batch, Connection, FRAME_BYTES, GREETING_BYTES, Hello, PROTOCOL, Purpose, Welcome},
    senders::{Standing, standing},
    snapshots,
};
use crate::{
    core::{SecondStore, members::Member, message::Body},
    edge::{Accepted, Listener},
};

/// Connections that have not shown yet whose they are.
const STRANGERS: usize = 256;
/// Delay after a failed accept: the process has too many open files, or the other side disconnected.
const PAUSE: Duration = Duration::from_millis(50);
/// How long other members have to vouch for a sender, within the time of its greeting.
const ASKING: Duration = Duration::from_secs(2);
/// How long a sender that is not in this member's list is heard, before the others are asked again.
const ON_TRUST: Duration = Duration::from_secs(10);

/// Who has opened a connection.
struct Sender {
    id: u64,
    /// The common name of its certificate.
    name: Arc<str>,
}

pub(super) async fn accept(network: Arc<Network>, listener: Listener) {
    let listener = match listener.open() {
        Ok(listener) => listener,
        Err(error) => return tracing::error!(%error, "no member can be accepted"),
    };
    let strangers = Arc::new(Semaphore::new(STRANGERS));
    while let Ok(permit) = strangers.clone().acquire_owned().await {
        match listener.accept().await {
            Ok(accepted) => network.tasks.spawn_finite("member's connection", serve(network.clone(), accepted, permit)),
            Err(_) => tokio::time::sleep(PAUSE).await,
        }
    }
}

async fn serve(network: Arc<Network>, accepted: Accepted, permit: OwnedSemaphorePermit) {
    let address = accepted.address.map(tracing::field::display);
    let greeted = tokio::time::timeout(PATIENCE, greet(&network, accepted)).await;
    drop(permit);
    let ended = match greeted.unwrap_or_else(|late| Err(late.into())) {
        Ok((connection, Purpose::Messages, sender)) => receive(&network, connection, &sender).await,
        Ok((connection, Purpose::Snapshot, sender)) => snapshots::receive(&network, connection, sender.id).await,
        Ok((_, Purpose::Members, _)) => Ok(()),
        Err(error) if network.may_warn() => {
            return tracing::warn!(address, %error, "refused a connection at the peer port");
        }
        Err(error) => Err(error),
    };
    if let Err(error) = ended {
        tracing::debug!(address, %error, "a connection of a member ended");
    }
}

async fn greet(network: &Network, accepted: Accepted) -> io::Result<(Connection, Purpose, Sender)> {
    let (socket, name) = accepted.open()?.authenticate().await?;
    let mut connection = Connection::new(socket);
    let hello: Hello = connection.receive(GREETING_BYTES, PATIENCE).await?;
    let mut purpose = check(network, &hello, name.as_deref());
    if hello.has_leader && is_allowed(network, name.as_deref()) {
        network.handle.called_as_member(hello.to, hello.cluster);
    }
    let name = name.unwrap_or_default();
    if purpose.as_ref().is_ok_and(|purpose| *purpose != Purpose::Members) {
        purpose = identify(network, hello.from, &name).await.and(purpose);
    }
    let members = if purpose == Ok(Purpose::Members) { network.handle.members() } else { Vec::new() };
    // The same members may say so in answer to a call. A removed one may not.
    let is_sender = |member: &&Member| match network.options.names_members {
        true => *member.name == *name,
        false => !network.handle.has_removed(hello.from),
    };
    if !members.is_empty() && hello.replaces.contains(&network.options.identity.cluster_id) {
        match members.iter().find(is_sender) {
            Some(sender) => network.handle.replaced(sender.id, hello.cluster),
            None => {
                let place = hello.peer_urls.first().map_or(&*name, String::as_str);
                network.handle.found_at(place, Some(SecondStore { cluster: hello.cluster, is_later: false }));
            }
        }
    }
    let (refusal, cluster) = (purpose.clone().err().unwrap_or_default(), network.options.identity.cluster_id);
    let (replaces, leader) = (network.handle.former_clusters().contains(&hello.cluster), network.handle.leader());
    let former = network.former.get().cloned().unwrap_or_default();
    let (recovered_at, former_urls) = (former.recovered_at, former.urls.into_iter().collect());
    let revision = network.handle.revision();
    let crate::LogEnd { term: last_term, index: last_index } = network.handle.log_end();
    let welcome = Welcome {
        refusal,
        cluster,
        members,
        replaces,
        leader,
        recovered_at,
        former_urls,
        revision,
        last_term,
        last_index,
    };
    connection.send(&welcome, PATIENCE).await?;
    if purpose == Ok(Purpose::Messages) {
        network.addresses.lock().entry(hello.from).or_insert(hello.peer_urls);
    }
    Ok((connection, purpose.map_err(io::Error::other)?, Sender { id: hello.from, name }))
}

fn is_allowed(network: &Network, name: Option<&str>) -> bool {
    let allowed = &network.options.allowed_names;
    allowed.is_empty() || allowed.iter().any(|allowed| Some(allowed.as_str()) == name)
}

fn check(network: &Network, hello: &Hello, name: Option<&str>) -> Result<Purpose, String> {
    let own = network.options.identity;
    if !is_allowed(network, name) {
        return Err(format!("the common name {:?} is not in --peer-cert-allowed-cn", name.unwrap_or_default()));
    }
    let purpose = Purpose::try_from(hello.purpose).ok().filter(|_| hello.protocol == PROTOCOL);
    match purpose {
        None => Err(format!(
            "the sender speaks protocol {} and the receiver {PROTOCOL}: upgrade the older one",
            hello.protocol
        )),
        Some(Purpose::Members) => Ok(Purpose::Members),
        Some(_) if hello.cluster != own.cluster_id => Err(format!(
            "the sender is of cluster {:x} and the receiver of cluster {:x}: one has old data, or they were first started \
             with different --initial-cluster or --initial-cluster-token",
            hello.cluster, own.cluster_id
        )),
        Some(_) if hello.to != own.member_id => {
            Err(format!("member {:x} listens at this address, not {:x}", own.member_id, hello.to))
        }
        Some(purpose) => Ok(purpose),
    }
}

/// Fails unless a certificate with this common name may speak as that member.
async fn identify(network: &Network, id: u64, name: &str) -> Result<(), String> {
    // The core ignores a removed member, except for telling it so.
    if !network.options.names_members || network.handle.has_removed(id) {
        return Ok(());
    }
    // One that has never had others heeds a sender only as a witness that it has forgotten them.
    if !network.handle.has_list() {
        return Ok(());
    }
    let known = network.handle.members();
    match standing(&known, id, name) {
        Standing::Member => Ok(()),
        Standing::Impostor(why) => Err(why),
        Standing::Unknown if is_vouched_for(network, &known, id, name).await => Ok(()),
        Standing::Unknown => Err(format!("neither {id:x} nor {name:?} is a member: it was removed, or never added")),
    }
}

/// Asks the other members, whose lists may be newer. If none answers, the sender may be the only way to a majority.
async fn is_vouched_for(network: &Network, known: &[Member], id: u64, name: &str) -> bool {
    let others = known.iter().filter(|member| member.id != network.options.identity.member_id);
    let mut asking = JoinSet::new();
    for url in others.flat_map(|member| member.peer_urls.clone()) {
        let dialer = network.options.dialer.clone();
        asking.spawn(async move { tokio::time::timeout(ASKING, ask_for_members(&dialer, &url)).await });
    }
    let mut is_cut_off = !asking.is_empty();
    while let Some(answer) = asking.join_next().await {
        let Ok(Ok(Ok((cluster, members)))) = answer else { continue };
        if cluster == network.options.identity.cluster_id && standing(&members, id, name) == Standing::Member {
            return true;
        }
        is_cut_off = false;
    }
    is_cut_off
}

async fn receive(network: &Network, mut connection: Connection, sender: &Sender) -> io::Result<()> {
    let began = Instant::now();
    loop {
        let mut batch: Batch = connection.receive(FRAME_BYTES, 2 * PATIENCE + 10 * network.options.election).await?;
        if batch.messages.iter().any(|message| message.from != sender.id) {
            return Err(io::Error::other(format!("member {:x} sends in the name of another one", sender.id)));
        }
        // The list may have changed since the greeting.
        match network.options.names_members.then(|| standing(&network.members.lock(), sender.id, &sender.name)) {
            Some(Standing::Impostor(why)) => return Err(io::Error::other(why)),
            Some(Standing::Unknown) if began.elapsed() > ON_TRUST => {
                return Err(io::Error::other(format!("{:x} is still no member: it must connect again", sender.id)));
            }
            Some(Standing::Unknown) => batch.messages.retain(|message| !matches!(message.body, Some(Body::Removed(_)))),
            Some(Standing::Member) | None => {}
        }
        network.handle.receive(batch.messages);
        // A sender that never pauses must not keep this member's answers from leaving.
        tokio::task::yield_now().await;
    }
}
