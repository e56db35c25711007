//! Follows changes at the source after the copy, in order, one revision at a time.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use etcd_client::{Client, EventType, WatchOptions, WatchResponse, WatchStream};

use super::keys::Batch;
use super::leases::Leases;

/// Interval of progress requests on an idle watch. Without them an idle source and a delayed one look the same.
const PROGRESS: Duration = Duration::from_millis(100);

pub(super) struct Follower {
    from: Client,
    to: Client,
    leases: Leases,
    watch: WatchStream,
    /// Every change up to this revision is copied.
    revision: i64,
}

// === impl Follower ===

impl Follower {
    pub(super) async fn begin(mut from: Client, to: Client, leases: Leases, revision: i64) -> Result<Self> {
        let options = WatchOptions::new().with_all_keys().with_start_revision(revision + 1);
        let watch = from.watch(b"\0", Some(options)).await.context("watch --from")?;
        Ok(Self { from, to, leases, watch, revision })
    }

    pub(super) fn revision(&self) -> i64 {
        self.revision
    }

    pub(super) async fn follow_until(&mut self, enough: impl Future<Output = ()>) -> Result<()> {
        tokio::pin!(enough);
        // The stop condition is checked only between steps: a cancelled step would lose the message that it has
        // received.
        while tokio::time::timeout(Duration::ZERO, &mut enough).await.is_err() {
            self.step().await?;
        }
        Ok(())
    }

    /// Follows changes until this revision is copied.
    pub(super) async fn follow_to(&mut self, revision: i64) -> Result<()> {
        while self.revision < revision {
            self.step().await?;
        }
        Ok(())
    }

    /// Waits a short time for a message, and keeps leases alive.
    async fn step(&mut self) -> Result<()> {
        if self.leases.next().is_some_and(|due| due <= Instant::now()) {
            self.leases.keep(&mut self.from, &mut self.to).await?;
        }
        let message = match tokio::time::timeout(PROGRESS, self.watch.message()).await {
            Ok(message) => message.context("watch --from")?.context("--from ended the watch")?,
            Err(_) => return self.watch.request_progress().await.context("ask --from for progress"),
        };
        if message.compact_revision() > 0 {
            bail!(
                "--from compacted revision {} before it was copied: stop its compaction, empty --to and start again",
                message.compact_revision()
            );
        }
        if message.canceled() {
            bail!("--from cancelled the watch: {}", message.cancel_reason());
        }
        self.apply(&message).await
    }

    async fn apply(&mut self, message: &WatchResponse) -> Result<()> {
        let mut batch = Batch::default();
        let mut revision = 0;
        for event in message.events() {
            let Some(kv) = event.kv() else { continue };
            if kv.mod_revision() != revision {
                batch.send(&mut self.to).await?;
                self.revision = self.revision.max(revision);
                revision = kv.mod_revision();
            }
            let lives = event.event_type() == EventType::Put
                && self.leases.carry(&mut self.from, &mut self.to, kv.lease()).await?;
            if lives {
                batch.put(&mut self.to, kv).await?;
            } else {
                batch.delete(&mut self.to, kv.key()).await?;
            }
        }
        batch.send(&mut self.to).await?;
        // A message without events means that there were no changes up to its revision.
        let told = message.header().map_or(0, etcd_client::ResponseHeader::revision);
        let told = if message.created() {
            0
        } else if message.events().is_empty() {
            told
        } else {
            revision
        };
        self.revision = self.revision.max(told);
        Ok(())
    }
}
