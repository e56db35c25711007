//! The DNS proxy: names that pods ask for become identities before the answer reaches them.
//!
//! ```text
//!   pod ──kernel's redirect──> proxy ──with the pod's address──> DNS server
//!                                │ asks `policy-map` whether the pod may ask for the name
//!                                │ holds the answer until the kernel knows its addresses
//!                                v
//!   `policy-rules` (toFQDNs) ──> Names: the cache ──> `fqdn-addresses` ──> identities, policy, ipcache ──> kernel
//!                                  └── a file, for the next agent
//! ```
//! Messages pass unchanged. The proxy never answers from its cache, and writes only one message itself: the rejection
//! of a name that policy forbids. It knows nothing of eBPF: the agent tells it which mark and ports its sockets need.
//!
//! [`NameServer`] is apart from all this: it gives the pods of plain hosts the names of Services.

mod cache;
mod cache_file;
mod driver;
mod enforcement;
mod message;
mod metrics;
mod name_server;
mod names;
mod proxy;
mod rules;

pub use cache::{CacheOptions, Lookup, State};
pub use driver::{Flows, run as run_cache};
pub use message::RejectCode;
pub use name_server::{HostResolver, NameServer, Zone};
pub use names::Names;
pub use proxy::{Inputs, ListenError, Listeners, Options, SocketOptions, run as run_proxy};
