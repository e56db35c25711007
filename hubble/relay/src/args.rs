//! The relay's options; names are those of Cilium's relay where it has one.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use hubble_flows::transport::{ClientTls, ServerTls, Trust};

/// Serve the flows of all nodes of all meshed clusters
#[derive(Debug, Clone, clap::Args)]
#[command(args_override_self = true)]
pub struct Args {
    /// YAML file with options as keys; may be given several times, later files win. Flags, environment and --config-dir
    /// have precedence
    #[arg(long, value_name = "FILE")]
    pub config: Vec<PathBuf>,
    /// Directory with one file per option, such as a mounted ConfigMap
    #[arg(long)]
    pub config_dir: Option<PathBuf>,
    /// The agent that names the nodes: unix://PATH or HOST:PORT [default: the agent of this host]
    #[arg(long, value_name = "ADDRESS")]
    pub peer_service: Option<String>,
    /// Name of this cluster, which a --peer-service with TLS has in its certificate [default: that of the first node named]
    #[arg(long)]
    pub cluster_name: Option<String>,
    /// Address at which flows are served
    #[arg(long, default_value = "127.0.0.1:4245", value_parser = runtime::listen_address)]
    pub listen_address: SocketAddr,
    /// Address of the web page, which has no login, or `off`
    #[arg(long, default_value = "127.0.0.1:12000", value_parser = page_address)]
    pub ui_listen_address: PageAddress,
    /// Path below which the web page is served, such as /hubble/
    #[arg(long, default_value = "/", value_name = "PATH")]
    pub ui_base_path: hubble_web::BasePath,
    /// Address of gRPC's health service without TLS, such as :4222
    #[arg(long, value_parser = runtime::listen_address)]
    pub health_listen_address: Option<SocketAddr>,
    /// Address of /metrics, /healthz and /readyz, such as :9966
    #[arg(long, value_parser = runtime::listen_address)]
    pub metrics_listen_address: Option<SocketAddr>,
    /// Certificate with which nodes are asked
    #[arg(long, value_name = "FILE", alias = "tls-client-cert-file", requires = "tls_hubble_client_key_file")]
    pub tls_hubble_client_cert_file: Option<PathBuf>,
    /// Its key
    #[arg(long, value_name = "FILE", alias = "tls-client-key-file", requires = "tls_hubble_client_cert_file")]
    pub tls_hubble_client_key_file: Option<PathBuf>,
    /// Authorities of the nodes' certificates
    #[arg(long, value_name = "FILE,...", value_delimiter = ',')]
    pub tls_hubble_server_ca_files: Vec<PathBuf>,
    /// Ask nodes without TLS
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub disable_client_tls: bool,
    /// Certificate for --listen-address
    #[arg(long, value_name = "FILE", alias = "tls-server-cert-file", requires = "tls_relay_server_key_file")]
    pub tls_relay_server_cert_file: Option<PathBuf>,
    /// Its key
    #[arg(long, value_name = "FILE", alias = "tls-server-key-file", requires = "tls_relay_server_cert_file")]
    pub tls_relay_server_key_file: Option<PathBuf>,
    /// Authorities of which a client needs a certificate
    #[arg(long, value_name = "FILE,...", value_delimiter = ',', requires = "tls_relay_server_cert_file")]
    pub tls_relay_client_ca_files: Vec<PathBuf>,
    /// Serve without TLS, to everybody who reaches --listen-address. A loopback address needs neither this nor a certificate
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub disable_server_tls: bool,
    /// Longest pause between attempts to reach a node
    #[arg(long, default_value = "5s", value_parser = time)]
    pub retry_timeout: Duration,
    /// How long new flows wait for earlier ones of other nodes
    #[arg(long, default_value = "300ms", value_parser = time)]
    pub sort_buffer_drain_timeout: Duration,
    /// Most flows that wait so, for one client
    #[arg(long, default_value_t = 8192, value_parser = clap::value_parser!(u32).range(1..=1 << 20))]
    pub sort_buffer_len_max: u32,
    /// Most flows a second that one client gets from one other cluster
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..))]
    pub remote_flows_per_second: u32,
    /// How the relay logs
    #[command(flatten)]
    pub log: runtime::LogOptions,
}

/// Where the web page is served, if at all.
#[derive(Debug, Clone, Copy)]
pub struct PageAddress(pub Option<SocketAddr>);

impl Args {
    pub(crate) fn peer_service(&self) -> String {
        let own =
            || format!("unix://{}", Path::new(api::paths::SOCKET).with_file_name(hubble_flows::SOCKET_NAME).display());
        self.peer_service.clone().unwrap_or_else(own)
    }

    pub(crate) fn client_tls(&self) -> Result<Option<ClientTls>> {
        let own = self.tls_hubble_client_cert_file.clone().zip(self.tls_hubble_client_key_file.clone());
        let authorities = self.tls_hubble_server_ca_files.clone();
        if self.disable_client_tls {
            ensure!(
                own.is_none() && authorities.is_empty(),
                "--disable-client-tls contradicts the options --tls-hubble-*"
            );
            return Ok(None);
        }
        ensure!(
            !authorities.is_empty(),
            "nodes are asked with TLS: give --tls-hubble-server-ca-files, or --disable-client-tls"
        );
        let has_name = self.cluster_name.is_some() || self.peer_service().starts_with("unix:");
        ensure!(has_name, "the certificate of --peer-service is checked by the cluster's name: give --cluster-name");
        let tls = ClientTls { own, trust: Trust::Authorities(authorities) };
        tls.load().context("read the certificates for nodes")?;
        Ok(Some(tls))
    }

    pub(crate) fn server_tls(&self) -> Result<Option<ServerTls>> {
        let address = self.listen_address;
        match (
            self.tls_relay_server_cert_file.clone().zip(self.tls_relay_server_key_file.clone()),
            self.disable_server_tls,
        ) {
            (Some(_), true) => bail!("--disable-server-tls contradicts the options --tls-relay-*"),
            (Some((cert, key)), false) => {
                let tls = ServerTls::new(cert, key, self.tls_relay_client_ca_files.clone());
                tls.load().context("read the certificates for clients")?;
                Ok(Some(tls))
            }
            (None, false) if !address.ip().is_loopback() => {
                bail!(
                    "everybody who reaches {address} could read all flows: give --tls-relay-server-cert-file, or --disable-server-tls"
                )
            }
            (None, _) => Ok(None),
        }
    }
}

fn page_address(text: &str) -> Result<PageAddress, String> {
    match text {
        "off" => Ok(PageAddress(None)),
        _ => runtime::listen_address(text)
            .map(|address| PageAddress(Some(address)))
            .map_err(|error| format!("{error}, or off")),
    }
}

fn time(text: &str) -> Result<Duration, String> {
    runtime::duration(text).filter(|time| !time.is_zero()).ok_or_else(|| format!("{text:?} is not a time such as 5s"))
}
