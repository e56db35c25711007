//! Starts the DNS proxy and its cache, and connects them to the datapath.

use std::collections::HashSet;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use datapath::conntrack::{self, Scope};
use model::{Aggregates, DnsEvent, Families};
use runtime::Process;
use statedb::Reader;
use tables::{Alarm, Endpoint};
use tokio::sync::{broadcast, watch};

use crate::Args;
use crate::database::Tables;

const ALARM: &str = "dns/proxy";
/// Events that their listener may lag behind: a tenth of a second at the rate that the proxy can reach.
const BACKLOG: usize = 8192;
/// Between attempts to open the proxy's sockets.
const RETRY: Duration = Duration::from_secs(2);

/// The DNS proxy.
#[derive(Debug, Clone, clap::Args)]
pub struct DnsOptions {
    /// Answer to a query that no DNS rule allows: refused, or nameError (NXDOMAIN)
    #[arg(long, default_value = "refused", ignore_case = true, value_parser = ["refused", "nameError"])]
    pub tofqdns_dns_reject_response_code: String,
    /// Shortest time for which an address of a name counts in toFQDNs, in seconds, whatever the answer says
    #[arg(long, default_value_t = 0, value_name = "SECONDS")]
    pub tofqdns_min_ttl: u32,
    /// Most addresses of one name that are kept for each pod; those of the oldest answers go first
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..))]
    pub tofqdns_endpoint_max_ip_per_hostname: u32,
    /// Most expired addresses that are kept for each pod because connections use them
    #[arg(long, default_value_t = 10_000)]
    pub tofqdns_max_deferred_connection_deletes: u32,
    /// How long an expired address stays after its last connection
    #[arg(long, default_value = "0s", value_parser = kvstore::time)]
    pub tofqdns_idle_connection_grace_period: Duration,
    /// Longest time for which an answer is held until the kernel allows its addresses
    #[arg(long, default_value = "100ms", value_parser = kvstore::time)]
    pub tofqdns_proxy_response_max_delay: Duration,
    /// Port of the DNS proxy on the loopback addresses, for UDP and TCP; 0 takes a free one
    #[arg(long, default_value_t = 0)]
    pub tofqdns_proxy_port: u16,
}

/// Restores the cache, and returns it with its task. Call it before the controllers start, so that they wait for its names.
/// Start the task after them: until then the table of rules has no source, and so counts as complete.
pub(crate) fn restore_cache(
    process: &Process,
    args: &Args,
    tables: &Tables,
) -> (dns::Names, impl Future<Output = ()> + Send + use<>) {
    let options = dns::CacheOptions {
        min_ttl_secs: args.dns.tofqdns_min_ttl,
        max_per_name: args.dns.tofqdns_endpoint_max_ip_per_hostname as usize,
        max_deferred: args.dns.tofqdns_max_deferred_connection_deletes as usize,
        idle_grace_secs: args.dns.tofqdns_idle_connection_grace_period.as_secs(),
    };
    let file = args.lib_dir.join("dns-cache.snap");
    let names = dns::Names::restore(options, file, tables.rules.read.clone(), tables.fqdn_addresses.write.clone());
    let (bpf_root, endpoints) = (args.bpf_root.clone(), tables.endpoints.read.clone());
    let flows = move || {
        let log = |error: &anyhow::Error| tracing::warn!(%error, "cannot list the open flows, so no DNS name expires");
        destinations(&bpf_root, &endpoints).inspect_err(log).ok()
    };
    (names.clone(), dns::run_cache(names, Arc::new(flows), &process.registry))
}

/// Opens the proxy's sockets, and tells the kernel of them. From now on queries wait there.
pub(crate) fn listen(args: &Args) -> Result<dns::Listeners> {
    let options = dns::SocketOptions { mark: datapath::proxy::MARK, source_ports: datapath::proxy::SOURCE_PORTS };
    let listeners = dns::Listeners::bind(families(args), args.dns.tofqdns_proxy_port, options)?;
    datapath::proxy::set_port(&args.bpf_root, listeners.port())?;
    Ok(listeners)
}

/// Starts to answer queries, and returns their events. Without its sockets the agent runs on, because only pods with DNS rules need them.
pub(crate) fn start(
    process: &Process,
    args: &Args,
    tables: &Tables,
    mut listeners: Result<dns::Listeners>,
    names: dns::Names,
    mut datapath: watch::Receiver<datapath::Status>,
) -> broadcast::Sender<Arc<DnsEvent>> {
    let events = broadcast::Sender::new(BACKLOG);
    let (revision, kernel_ipcache) = watch::channel(0);
    process.tasks.spawn_finite("dns-kernel-revision", async move {
        while datapath.changed().await.is_ok() {
            let now = datapath.borrow_and_update().ipcache_revision;
            revision.send_if_modified(|known| std::mem::replace(known, now) != now);
        }
    });
    let inputs = dns::Inputs {
        endpoints: tables.endpoints.read.clone(),
        identities: tables.identities.read.clone(),
        ipcache: tables.ipcache.read.clone(),
        policy: tables.policy_map.read.clone(),
        progress: tables.progress.read.clone(),
        kernel_ipcache,
        aggregates: Aggregates::new(args.own.layout, args.own.id),
        families: families(args),
        names,
        events: events.clone(),
    };
    let is_refused = args.dns.tofqdns_dns_reject_response_code.eq_ignore_ascii_case("refused");
    let options = dns::Options {
        reject_code: if is_refused { dns::RejectCode::Refused } else { dns::RejectCode::NameError },
        max_hold: args.dns.tofqdns_proxy_response_max_delay,
        audit: args.policy_audit_mode,
    };
    let (args, alarms, registry) = (args.clone(), tables.alarms.write.clone(), process.registry.clone());
    process.tasks.spawn("dns-proxy", async move {
        let listeners = loop {
            match listeners {
                Ok(listeners) => break listeners,
                Err(error) => {
                    alarms.upsert(Alarm::notice(ALARM, format!("queries under DNS rules are dropped: {error:#}")))
                }
            };
            runtime::sleep(RETRY).await;
            listeners = listen(&args);
        };
        alarms.delete(&ALARM.into());
        dns::run_proxy(listeners, inputs, options, &registry).await;
    });
    events
}

fn families(args: &Args) -> Families {
    Families { ipv4: args.ipv4_range.is_some(), ipv6: args.ipv6_range.is_some() }
}

/// The addresses to which pods have flows that have not expired.
fn destinations(bpf_root: &Path, endpoints: &Reader<Endpoint>) -> Result<HashSet<IpAddr>> {
    let pods: HashSet<IpAddr> = endpoints.snapshot().iter().flat_map(|endpoint| endpoint.ips()).collect();
    let mut flows = conntrack::list(&mut datapath::kernel::Pinned::new(bpf_root), conntrack::now()?)?;
    flows.retain(|flow| flow.scope == Scope::Out && flow.remaining_secs > 0 && pods.contains(&flow.source.ip()));
    Ok(flows.iter().map(|flow| flow.destination.ip()).collect())
}
