//! Replaces a node's keys without losing a packet.
//!
//! A device has one key, and gives an address to one peer. So both ends move to their spare devices meanwhile:
//!
//! 1. **Leaving.** The node gives its spare device, which nobody uses, a new key. Both ends add each other there.
//! 2. **Returning.** When all peers are there, it gives its main device a new key. They replace the old one, and come back.
//! 3. When all are back, the spare devices are emptied.
//!
//! Each end moves when it sees a handshake, which proves that the other one is ready. No step relies on how fast a store is.

use std::time::{Duration, Instant};

use model::Node;
use serde::{Deserialize, Serialize};

use super::device::View;
use super::keys_of;
use super::plan::{MAIN, SPARE};
use crate::published::ROTATION;
use crate::reconciler::Round;

/// How long a peer has to notice the handshake, and to change its routes.
const GRACE: Duration = Duration::from_secs(3);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Phase {
    Leaving,
    Returning,
}

/// The next phase, and the device that gets a new key for it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Step {
    pub(super) phase: Option<Phase>,
    pub(super) replaced: Option<usize>,
}

#[derive(Default)]
pub(super) struct Rotation {
    is_requested: bool,
    is_forced: bool,
    waits_for: Vec<String>,
    waits_since: Option<Instant>,
    ready_since: Option<Instant>,
}

impl Phase {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Leaving => "leaving",
            Self::Returning => "returning",
        }
    }

    pub(super) fn of(node: &Node) -> Option<Self> {
        let name = node.annotations.get(ROTATION)?;
        [Self::Leaving, Self::Returning].into_iter().find(|phase| phase.name() == name)
    }
}

impl Rotation {
    /// A rotation that is under way counts.
    pub(super) fn request(&mut self, phase: Option<Phase>, force: bool) {
        self.is_requested = phase.is_none();
        self.is_forced |= force;
    }

    pub(super) fn is_requested(&self) -> bool {
        self.is_requested
    }

    pub(super) fn waits_for(&self) -> &[String] {
        &self.waits_for
    }

    pub(super) fn waits_since(&self) -> Option<Instant> {
        self.waits_since
    }

    pub(super) fn step(&mut self, phase: Option<Phase>, round: &Round<'_>, views: &[View<'_>; 2]) -> Option<Step> {
        self.waits_for.clear();
        let waits_since = self.waits_since.take();
        if phase.is_none() && !self.is_requested {
            self.is_forced = false;
            return None;
        }
        let is_late = |peer: &&crate::peer::Peer| {
            let [Some(main), Some(spare)] = keys_of(peer) else { return false };
            match phase {
                // The spare device must be unused before it gets another key.
                None => views[SPARE].peers.contains_key(&spare),
                Some(Phase::Leaving) => !views[SPARE].has_answered(&spare),
                Some(Phase::Returning) => views[SPARE].has_answered(&spare) && !views[MAIN].has_answered(&main),
            }
        };
        self.waits_for.extend(round.peers.iter().filter(is_late).map(|peer| peer.name()));
        self.waits_for.extend((!round.is_complete).then(|| "the nodes of a cluster that cannot be read".to_owned()));
        if !self.waits_for.is_empty() && !self.is_forced {
            self.waits_since = waits_since.or(Some(round.now));
            self.ready_since = None;
            return None;
        }
        if phase.is_some() && round.now - *self.ready_since.get_or_insert(round.now) < GRACE {
            return None;
        }
        (self.is_requested, self.ready_since) = (false, None);
        Some(match phase {
            None => Step { phase: Some(Phase::Leaving), replaced: Some(SPARE) },
            Some(Phase::Leaving) => Step { phase: Some(Phase::Returning), replaced: Some(MAIN) },
            Some(Phase::Returning) => Step { phase: None, replaced: None },
        })
    }
}
