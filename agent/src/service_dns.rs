//! Starts the name server for pods on hosts without Kubernetes.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use dns::{HostResolver, NameServer, Zone};
use runtime::Tasks;
use tables::Alarm;

use crate::database::Tables;
use crate::{Args, node};

const ALARM: &str = "dns/name-server";
/// Between attempts to open its sockets.
const RETRY: Duration = Duration::from_secs(2);
const HOST_FILE: &str = "/etc/resolv.conf";
/// The file beside the agent's socket that containers can mount.
const POD_FILE: &str = "resolv.conf";

/// The name server for pods.
#[derive(Debug, Clone, clap::Args)]
pub struct ServiceDnsOptions {
    /// Without Kubernetes: be the name server of this node's pods. It answers for Services, and asks the servers of
    /// /etc/resolv.conf for other names
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub enable_service_dns: bool,
    /// With --enable-service-dns: the domain in NAME.NAMESPACE.svc.DOMAIN
    #[arg(long, default_value = "cluster.local", value_name = "DOMAIN", value_parser = domain)]
    pub service_dns_domain: String,
}

fn domain(text: &str) -> Result<String, &'static str> {
    let domain = text.trim_end_matches('.').to_ascii_lowercase();
    let is_label = |label: &str| {
        (1..=63).contains(&label.len()) && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    // The rest of a name's 253 bytes is for a Service and its namespace.
    let fits = domain.len() <= 120 && domain.split('.').all(is_label);
    fits.then_some(domain).ok_or("a domain has at most 120 letters, digits, '-' and '.', such as cluster.local")
}

/// Starts it, if it is wanted. Returns what pods are told.
pub(crate) fn start(tasks: &Tasks, args: &Args, tables: &Tables) -> Result<Option<api::Dns>> {
    let file = args.socket_path.with_file_name(POD_FILE);
    if !args.service_dns.enable_service_dns {
        std::fs::remove_file(file).ok();
        return Ok(None);
    }
    ensure!(
        !args.api_server.is_enabled(),
        "--enable-service-dns is for hosts without Kubernetes, whose own DNS answers for Services: leave it out"
    );
    let address = node::router(args.ipv4_range.or(args.ipv6_range).context("the node has no range for pods")?);
    let domain = args.service_dns.service_dns_domain.clone();
    let host = HostResolver::new(HOST_FILE.into());
    let told = api::Dns { nameserver: address, domain: domain.clone(), search: host.search_domains() };
    // In place, because containers have mounted this very file.
    std::fs::write(&file, told.resolv_conf("default"))
        .and_then(|()| {
            std::fs::set_permissions(&file, std::os::unix::fs::PermissionsExt::from_mode(atomic_file::PUBLIC))
        })
        .with_context(|| format!("write {}", file.display()))?;
    let (services, frontends, backends) =
        (tables.services.read.clone(), tables.frontends.read.clone(), tables.backends.read.clone());
    let zone = Zone { domain, services, frontends, backends };
    let server = Arc::new(NameServer { address, zone, endpoints: tables.endpoints.read.clone(), host });
    let alarms = tables.alarms.write.clone();
    tasks.spawn("name-server", async move {
        loop {
            match Arc::clone(&server).listen() {
                Ok(serving) => {
                    alarms.delete(&ALARM.into());
                    return serving.await;
                }
                Err(error) => drop(alarms.upsert(Alarm::new(ALARM, format!(
                    "pods cannot look up Services: listen on port 53 of {address}: {error}. Bind the host's other name \
                     server to its own addresses, or set enable-service-dns to false"
                )))),
            }
            runtime::sleep(RETRY).await;
        }
    });
    Ok(Some(told))
}
