//! The proxy: what it does with a query and with an answer, over UDP and over TCP alike.
//!
//! It has a thread of its own, so a long computation elsewhere in the agent delays no query.

mod exchanges;
mod raw;
mod sockets;
pub(crate) mod tcp;
mod udp;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use model::{Aggregates, DnsEvent, DnsStep, EndpointId, Families, Protocol};
use parking_lot::Mutex;
use prometheus::Registry;
use statedb::{Reader, Snapshot};
use tables::{Endpoint, Identity, IpcacheRow, PolicyMapRow, PolicyProgress};
use tokio::sync::{broadcast, oneshot, watch};

pub use self::sockets::{ListenError, Listeners, SocketOptions};
use crate::enforcement::Awaited;
use crate::message::{self, Head};
use crate::metrics::{Loss, ProxyMetrics};
use crate::rules::{self, Verdict};
use crate::{Names, RejectCode, driver};

/// After a start, the longest wait for stores before queries are judged by what the agent had saved.
const STORE_WAIT: Duration = Duration::from_secs(1);
/// At most one rejection in this time is logged at the level info.
const LOG_PAUSE: Duration = Duration::from_secs(1);

/// What the proxy reads.
pub struct Inputs {
    pub endpoints: Reader<Endpoint>,
    pub identities: Reader<Identity>,
    pub ipcache: Reader<IpcacheRow>,
    pub policy: Reader<PolicyMapRow>,
    pub progress: Reader<PolicyProgress>,
    /// The revision of table `ipcache` that the kernel has.
    pub kernel_ipcache: watch::Receiver<u64>,
    pub aggregates: Aggregates,
    /// The families that the node's pods have.
    pub families: Families,
    pub names: Names,
    /// Gets every query and answer, while somebody listens.
    pub events: broadcast::Sender<Arc<DnsEvent>>,
}

/// The options of the proxy.
#[derive(Debug, Clone, Copy)]
pub struct Options {
    pub reject_code: RejectCode,
    /// The longest time for which an answer waits for the kernel.
    pub max_hold: Duration,
    /// Forbidden names are counted and logged, and then forwarded.
    pub audit: bool,
}

struct Proxy {
    inputs: Inputs,
    options: Options,
    metrics: ProxyMetrics,
    logged_at: Mutex<Option<Instant>>,
}

/// Who asks whom.
#[derive(Debug, Clone, Copy)]
struct Ends {
    client: SocketAddr,
    server: SocketAddr,
    protocol: Protocol,
}

/// A query that goes to its server.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Query {
    id: u16,
    name: Option<String>,
    endpoint: EndpointId,
    asked: Instant,
}

enum Decision {
    Forward(Query),
    /// The pod gets this answer.
    Reject(Vec<u8>),
    Drop,
}

/// Serves until dropped. Until the agent knows its policies, queries wait in the sockets.
pub fn run(
    listeners: Listeners,
    inputs: Inputs,
    options: Options,
    registry: &Registry,
) -> impl Future<Output = ()> + Send + use<> {
    let proxy = Arc::new(Proxy { inputs, options, metrics: ProxyMetrics::new(registry), logged_at: Mutex::new(None) });
    async move {
        proxy.wait_for_policy().await;
        let (_running, dropped) = oneshot::channel::<()>();
        let served = driver::blocking(move || {
            tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
                tokio::select! {
                    _ = dropped => Ok(()),
                    ended = serve(&proxy, listeners) => ended,
                }
            })
        });
        if let Err(error) = served.await {
            tracing::error!(%error, "the DNS proxy cannot wait for its sockets");
        }
    }
}

async fn serve(proxy: &Arc<Proxy>, listeners: Listeners) -> std::io::Result<()> {
    let Listeners { families, options, .. } = listeners;
    let both = families.into_iter().map(async |family| {
        let (udp, tcp) = (udp::serve(proxy, family.udp, family.raw, &options), tcp::serve(proxy, family.tcp, &options));
        tokio::try_join!(udp, tcp).map(drop)
    });
    try_join_all(both).await.map(drop)
}

// === impl Proxy ===

impl Proxy {
    async fn wait_for_policy(&self) {
        let Inputs { progress, policy, ipcache, .. } = &self.inputs;
        progress.wait_for(|rows| !rows.is_empty()).await;
        let complete = async {
            policy.wait_for(Snapshot::is_initialised).await;
            ipcache.wait_for(Snapshot::is_initialised).await;
        };
        tokio::select! {
            () = complete => {}
            () = runtime::sleep(STORE_WAIT) => {}
        }
    }

    fn decide(&self, ends: Ends, bytes: &[u8]) -> Decision {
        let (pod, server, protocol) = (ends.client.ip(), ends.server, ends.protocol);
        self.metrics.received.inc();
        let Some(Head { id, name, is_answer: false }) = Head::read(bytes) else {
            self.metrics.parse_errors.inc();
            self.metrics.lose(Loss::Malformed, 1);
            return Decision::Drop;
        };
        if name.is_none() {
            self.metrics.parse_errors.inc();
        }
        let Some((endpoint, verdict)) = rules::judge(&self.inputs, pod, server, protocol, name.as_deref()) else {
            self.metrics.lose(Loss::Policy, 1);
            return Decision::Drop;
        };
        let asked = runtime::now();
        self.tell(ends, endpoint, bytes, || match (verdict, self.options.audit) {
            (Verdict::Allowed, _) => DnsStep::Forwarded,
            (Verdict::Forbidden, false) => DnsStep::Denied,
            (Verdict::Forbidden, true) => DnsStep::Audited,
        });
        if verdict == Verdict::Forbidden {
            self.report_denial(asked, endpoint, server, name.as_deref().unwrap_or("unreadable"));
            if !self.options.audit {
                return message::rejection(bytes, self.options.reject_code).map_or(Decision::Drop, Decision::Reject);
            }
        }
        self.metrics.forwarded.inc();
        Decision::Forward(Query { id, name, endpoint, asked })
    }

    /// Notes the addresses of an answer. Returns what the kernel still lacks of them.
    fn learn(&self, ends: Ends, query: &Query, answer: &[u8]) -> Option<Awaited> {
        let latency = runtime::now() - query.asked;
        self.metrics.upstream_time.observe(latency.as_secs_f64());
        self.tell(ends, query.endpoint, answer, || DnsStep::Answered(message::summary(answer, latency)));
        let (name, found) = (query.name.as_deref()?, message::addresses(answer));
        if found.is_empty() {
            return None;
        }
        let patterns = self.inputs.names.learn(query.endpoint, name, &found);
        if patterns.is_empty() {
            return None;
        }
        let Families { ipv4, ipv6 } = self.inputs.families;
        let addresses = found.iter().map(|found| found.address).filter(|ip| if ip.is_ipv4() { ipv4 } else { ipv6 });
        let mut awaited = Awaited { addresses: addresses.collect(), patterns };
        (!awaited.is_enforced(&self.inputs)).then_some(awaited)
    }

    /// Returns when the kernel has the addresses, or after the longest wait.
    async fn hold(&self, mut awaited: Awaited) {
        let (start, mut kernel) = (runtime::now(), self.inputs.kernel_ipcache.clone());
        kernel.mark_unchanged();
        let enforced = async { while !awaited.is_enforced(&self.inputs) && kernel.changed().await.is_ok() {} };
        tokio::select! {
            biased;
            () = enforced => {}
            () = runtime::sleep(self.options.max_hold) => self.metrics.hold_timeouts.inc(),
        }
        self.metrics.hold_time.observe((runtime::now() - start).as_secs_f64());
    }

    fn tell(&self, ends: Ends, endpoint: EndpointId, bytes: &[u8], step: impl FnOnce() -> DnsStep) {
        if self.inputs.events.receiver_count() > 0 {
            let (Ends { client, server, protocol }, (name, record_type)) = (ends, message::question(bytes));
            let (time, step) = (runtime::wall(), step());
            let event = DnsEvent { time, endpoint, client, server, protocol, name, record_type, step };
            // Sending fails when the last listener has just left.
            let _ = self.inputs.events.send(Arc::new(event));
        }
    }

    fn report_denial(&self, now: Instant, endpoint: EndpointId, server: SocketAddr, name: &str) {
        self.metrics.denied.inc();
        let (mut logged_at, audit) = (self.logged_at.lock(), self.options.audit);
        if logged_at.is_none_or(|at| now - at >= LOG_PAUSE) {
            *logged_at = Some(now);
            tracing::info!(%endpoint, %server, name, audit, "no DNS rule allows this name");
        } else {
            tracing::debug!(%endpoint, %server, name, audit, "no DNS rule allows this name");
        }
    }
}

// === impl Query ===

impl Query {
    /// Servers leave the question out of some errors. Nothing is learnt from such an answer, because it has no name.
    fn is_answered_by(&self, head: &Head) -> bool {
        head.is_answer && head.id == self.id && (head.name.is_none() || self.name.is_none() || head.name == self.name)
    }
}
