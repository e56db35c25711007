//! Bidirectional Forwarding Detection in asynchronous mode (RFC 5880, 5881 and 5883), without echo and authentication.

mod core;
mod driver;
mod packet;
mod socket;

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

pub(crate) use self::driver::{Inputs, run};
pub(crate) use self::packet::State;
use crate::peer::{Address, Peer};

/// The peers at one address share a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Key {
    address: Address,
    is_multihop: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Settings {
    pub(crate) transmit_millis: u32,
    pub(crate) receive_millis: u32,
    pub(crate) multiplier: u8,
    pub(crate) local_address: Option<IpAddr>,
    /// With graceful restart: how long the agent may be away.
    pub(crate) restart_secs: Option<u16>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Status {
    pub(crate) state: State,
    /// How often the path has broken.
    pub(crate) failures: u64,
}

pub(crate) type Statuses = BTreeMap<Key, Status>;

impl Key {
    pub(crate) fn of(peer: &Peer) -> Self {
        Self { address: peer.address, is_multihop: peer.multihop > 1 }
    }

    fn port(self) -> u16 {
        if self.is_multihop { 4784 } else { 3784 }
    }
}
