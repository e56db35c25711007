//! Sends a snapshot to a follower, and receives one, each on a connection of its own so that heartbeats go on.

use std::{io, sync::Arc, time::Duration};

use tokio::{sync::mpsc, time::Instant};

use super::{
    Network, PATIENCE,
    frames::{Connection, FRAME_BYTES, Purpose, Welcome},
};
use crate::core::{Transfer, message::Envelope};

/// The receiver may have to wait for its disk, and builds its index after the last frame.
const STEP: Duration = Duration::from_secs(60);

pub(super) async fn send(network: Arc<Network>, transfer: Transfer) {
    let (peer, began) = (format!("{:x}", transfer.envelope.to), Instant::now());
    let sent = send_frames(&network, &transfer).await;
    match &sent {
        Ok(bytes) => {
            tracing::info!(peer, bytes, milliseconds = began.elapsed().as_millis(), "sent a snapshot to a member")
        }
        Err(error) => {
            tracing::warn!(peer, %error, "cannot send a snapshot to a member");
            // raft asks for the next one as soon as it knows.
            tokio::time::sleep(network.options.election).await;
        }
    }
    network.handle.end_transfer(transfer.id, sent.is_ok());
}

async fn send_frames(network: &Network, transfer: &Transfer) -> io::Result<usize> {
    let mut connection = network.connect(transfer.envelope.to, Purpose::Snapshot).await?;
    connection.send(&transfer.envelope, STEP).await?;
    let mut bytes = 0;
    while let Some(frame) = network.handle.next_transfer_frame(transfer.id)? {
        if !frame.is_empty() {
            bytes += frame.len();
            connection.send_bytes(&frame, STEP).await?;
        }
        tokio::task::yield_now().await;
    }
    connection.send_bytes(&[], STEP).await?;
    connection.welcome(STEP).await.map(|_| bytes)
}

pub(super) async fn receive(network: &Network, mut connection: Connection, sender: u64) -> io::Result<()> {
    let installed = match network.receiving.try_lock() {
        Ok(_turn) => install(network, &mut connection, sender).await,
        Err(_) => Err(io::Error::other("the member is receiving another snapshot")),
    };
    let refusal = installed.as_ref().err().map(io::Error::to_string).unwrap_or_default();
    if !refusal.is_empty() {
        tracing::warn!(error = refusal, "cannot take the leader's snapshot");
    }
    connection.send(&Welcome { refusal, ..Welcome::default() }, PATIENCE).await
}

async fn install(network: &Network, connection: &mut Connection, sender: u64) -> io::Result<()> {
    if network.handle.has_removed(sender) {
        return Err(io::Error::other(format!("member {sender:x} was removed")));
    }
    let envelope: Envelope = connection.receive(FRAME_BYTES, STEP).await?;
    if envelope.from != sender {
        return Err(io::Error::other(format!("member {sender:x} sends in the name of another one")));
    }
    let ((frames, mut arrived), inbox) = (mpsc::channel::<Vec<u8>>(4), network.inbox.clone());
    let loading = tokio::task::spawn_blocking(move || {
        // Only the empty frame ends a snapshot. Without it the connection broke.
        let next = || match arrived.blocking_recv() {
            Some(frame) => (!frame.is_empty()).then_some(Ok(frame)),
            None => Some(Err(io::Error::from(io::ErrorKind::UnexpectedEof))),
        };
        inbox.receive(std::time::Instant::now(), envelope, std::iter::from_fn(next))
    });
    let reading = async {
        let frames = frames;
        loop {
            // The leader sends without a pause, and another leader's snapshot waits for this one.
            let frame = connection.receive_bytes(FRAME_BYTES, 3 * PATIENCE).await?;
            let is_last = frame.is_empty();
            if frames.send(frame).await.is_err() || is_last {
                return io::Result::Ok(());
            }
        }
    };
    let (read, loaded) = (reading.await, loading.await?);
    read?;
    network.handle.install(loaded?).await
}
