//! What the command and a helper tell each other: a line of JSON for each request, and one for each answer.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::fault::Component;
use crate::layout::Load;

/// Changes with every change of this file. Both sides must have the same.
pub(crate) const VERSION: u32 = 1;
/// A helper that hears nothing for this long undoes everything, and ends.
pub(crate) const SILENCE: Duration = Duration::from_secs(60);

/// Microseconds since the helper began. The clocks of nodes need not agree.
pub(crate) type Moment = u64;
/// Numbers of datagrams or requests, each with its time.
pub(crate) type Log = Vec<(u64, Moment)>;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    /// Answered by a [`Description`]. It changes nothing, and is the only one that may come before `Begin`.
    Describe,
    /// Takes the node for this run, and removes what another has left. Answered by a list of what that was.
    Begin {
        run: String,
        namespace: String,
        ends_other_run: bool,
    },
    /// On a plain host: replaces the run's objects, and adds their pods. Answered by the pods' addresses.
    Apply(Vec<Value>),
    Listen(Vec<Probe>),
    Send(Vec<Probe>),
    /// Answered by a [`Sent`] for each port.
    StopSending,
    /// Answered by a [`Log`] for each port.
    StopListening,
    /// Answered by the [`Moment`] at which the fault has begun.
    Inject(u32, Injection),
    /// Answered by a [`Status`].
    Poll,
    /// Answered by a [`Comparison`].
    Compare {
        addresses: Vec<IpAddr>,
        is_first: bool,
    },
    /// Undoes everything. The helper does that unasked when its input ends, but cannot report a failure then.
    End,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Answer {
    pub(crate) version: u32,
    /// That of the request, counted from 1.
    pub(crate) number: u64,
    pub(crate) now: Moment,
    pub(crate) result: Result<Value, String>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Description {
    pub(crate) cluster: String,
    pub(crate) node: String,
    pub(crate) addresses: Vec<IpAddr>,
    pub(crate) tunnel_ports: Vec<u16>,
    /// Whether pods have IPv4, and IPv6.
    pub(crate) families: [bool; 2],
    pub(crate) has_envoy: bool,
    pub(crate) processes: Vec<Process>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Process {
    pub(crate) pid: i32,
    pub(crate) component: Component,
    /// Where it listens for TCP.
    pub(crate) ports: Vec<u16>,
    /// What it is connected with at the same ports: the other members of a store.
    pub(crate) peers: Vec<SocketAddr>,
}

/// One end of a path. No two paths have the same port.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Probe {
    pub(crate) pod: String,
    pub(crate) load: Load,
    pub(crate) target: SocketAddr,
    pub(crate) is_allowed: bool,
    /// Datagrams a second.
    pub(crate) rate: u32,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Sent {
    Numbers { nominal: u64, sent: Log, answered: Log },
    Stream { echoed: u64, longest_gap: Duration, broken: Option<(Moment, String)> },
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Injection {
    Kill(Component),
    Pause(Component, Duration),
    Cut(Vec<Port>, Duration),
    Wipe,
}

/// The fields of [`netlink::CutPort`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Port {
    pub(crate) is_udp: bool,
    pub(crate) port: u16,
    pub(crate) is_local: bool,
    pub(crate) peer: Option<IpAddr>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Status {
    pub(crate) agent: AgentState,
    /// The faults that have ended since the last time.
    pub(crate) ended: BTreeMap<u32, Ended>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct AgentState {
    /// When the agent was asked.
    pub(crate) at: Moment,
    /// Why it is not healthy.
    pub(crate) problem: Option<String>,
    /// Messages by their names.
    pub(crate) alarms: BTreeMap<String, String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Ended {
    pub(crate) at: Moment,
    /// What shows that it took effect, if anything does; or why it has failed.
    pub(crate) evidence: Result<Option<String>, String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Comparison {
    /// The addresses in the cluster's store.
    pub(crate) compared: usize,
    /// Some differences between store and kernel that every comparison since the first has found.
    pub(crate) lasting: Vec<String>,
    /// The identities of the addresses that were asked for.
    pub(crate) in_store: BTreeMap<IpAddr, u32>,
    pub(crate) in_kernel: BTreeMap<IpAddr, u32>,
}
