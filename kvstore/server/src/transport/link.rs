//! Sends messages to one member, and connects again when that fails.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};

use super::{
    Network, PATIENCE,
    frames::{Batch, Connection, Purpose},
};
use crate::core::message::Envelope;

/// Messages are dropped while more bytes wait. raft's appends to one member stay below it.
const QUEUE_BYTES: usize = 128 << 20;
/// A frame takes no further message once it has this size.
const BATCH_BYTES: usize = 1 << 20;
/// Members ping each other far more often, so the member was removed.
const IDLE: Duration = Duration::from_secs(60);

pub(super) struct Link {
    messages: UnboundedSender<Envelope>,
    bytes: Arc<AtomicUsize>,
}

struct Queue {
    messages: UnboundedReceiver<Envelope>,
    bytes: Arc<AtomicUsize>,
}

// === impl Link ===

impl Link {
    pub(super) fn start(network: &Arc<Network>, to: u64) -> Self {
        let ((sender, messages), bytes) = (mpsc::unbounded_channel(), Arc::<AtomicUsize>::default());
        network
            .tasks
            .spawn_finite("link to a member", run(network.clone(), to, Queue { messages, bytes: bytes.clone() }));
        Self { messages: sender, bytes }
    }

    pub(super) fn is_running(&self) -> bool {
        !self.messages.is_closed()
    }

    pub(super) fn send(&self, message: Envelope) {
        if self.bytes.load(Ordering::Relaxed) < QUEUE_BYTES {
            self.bytes.fetch_add(message.size(), Ordering::Relaxed);
            // The next message starts another link.
            drop(self.messages.send(message));
        }
    }
}

// === impl Queue ===

impl Queue {
    /// `None` if nothing comes for a long time.
    async fn next(&mut self) -> Option<Batch> {
        let first = tokio::time::timeout(IDLE, self.messages.recv()).await.ok()??;
        let (mut bytes, mut messages) = (first.size(), vec![first]);
        while bytes < BATCH_BYTES
            && let Ok(next) = self.messages.try_recv()
        {
            bytes += next.size();
            messages.push(next);
        }
        self.bytes.fetch_sub(bytes, Ordering::Relaxed);
        Some(Batch { messages })
    }

    fn clear(&mut self) {
        while let Ok(message) = self.messages.try_recv() {
            self.bytes.fetch_sub(message.size(), Ordering::Relaxed);
        }
    }
}

async fn run(network: Arc<Network>, to: u64, mut queue: Queue) {
    let (member, mut told) = (format!("{to:x}"), String::new());
    while let Some(first) = queue.next().await {
        match network.connect(to, Purpose::Messages).await {
            Ok(connection) => {
                tracing::info!(peer = member, "connected to a member");
                told.clear();
                let Err(error) = forward(connection, first, &mut queue).await else { return };
                tracing::debug!(peer = member, %error, "lost the connection to a member");
                network.handle.unreachable(to, false);
            }
            Err(error) => {
                if told != error.to_string() {
                    tracing::warn!(peer = member, %error, "cannot reach a member");
                    told = error.to_string();
                }
                network.handle.unreachable(to, error.kind() == io::ErrorKind::ConnectionRefused);
                tokio::time::sleep(network.options.election / 10).await;
                queue.clear();
            }
        }
    }
}

async fn forward(mut connection: Connection, mut batch: Batch, queue: &mut Queue) -> io::Result<()> {
    loop {
        connection.send(&batch, PATIENCE).await?;
        batch = tokio::select! {
            next = queue.next() => match next {
                Some(next) => next,
                None => return Ok(()),
            },
            error = connection.closed() => return Err(error),
        };
    }
}
