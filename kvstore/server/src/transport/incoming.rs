//! Accepts connections of other members, and gives their messages to the core.

use std::{io, sync::Arc, time::Duration};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::{
    Network, PATIENCE,
    frames::{Batch, Connection, FRAME_BYTES, GREETING_BYTES, Hello, PROTOCOL, Purpose, Welcome},
    snapshots,
};
use crate::edge::{Accepted, Listener};

/// Connections that have not shown yet whose they are.
const STRANGERS: usize = 256;
/// Delay after a failed accept: the process has too many open files, or the other side disconnected.
const PAUSE: Duration = Duration::from_millis(50);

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
        Ok((connection, Purpose::Messages)) => receive(&network, connection).await,
        Ok((connection, Purpose::Snapshot)) => snapshots::receive(&network, connection).await,
        Ok((_, Purpose::Members)) => Ok(()),
        Err(error) if network.may_warn() => {
            return tracing::warn!(address, %error, "refused a connection at the peer port");
        }
        Err(error) => Err(error),
    };
    if let Err(error) = ended {
        tracing::debug!(address, %error, "a connection of a member ended");
    }
}

async fn greet(network: &Network, accepted: Accepted) -> io::Result<(Connection, Purpose)> {
    let (socket, name) = accepted.open()?.authenticate().await?;
    let mut connection = Connection::new(socket);
    let hello: Hello = connection.receive(GREETING_BYTES, PATIENCE).await?;
    let purpose = check(network, &hello, name.as_deref());
    let members = if purpose == Ok(Purpose::Members) { network.handle.members() } else { Vec::new() };
    let (refusal, cluster) = (purpose.clone().err().unwrap_or_default(), network.options.identity.cluster_id);
    connection.send(&Welcome { refusal, cluster, members }, PATIENCE).await?;
    if purpose == Ok(Purpose::Messages) {
        network.addresses.lock().entry(hello.from).or_insert(hello.peer_urls);
    }
    Ok((connection, purpose.map_err(io::Error::other)?))
}

fn check(network: &Network, hello: &Hello, name: Option<&str>) -> Result<Purpose, String> {
    let (own, allowed) = (network.options.identity, &network.options.allowed_names);
    if !allowed.is_empty() && !allowed.iter().any(|allowed| Some(allowed.as_str()) == name) {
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

async fn receive(network: &Network, mut connection: Connection) -> io::Result<()> {
    loop {
        let batch: Batch = connection.receive(FRAME_BYTES, 2 * PATIENCE + 10 * network.options.election).await?;
        network.handle.receive(batch.messages);
        // A sender that never pauses must not keep this member's answers from leaving.
        tokio::task::yield_now().await;
    }
}
