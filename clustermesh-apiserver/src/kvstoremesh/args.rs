//! Its options; names are Cilium's where it has one.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use clustermesh::{Connect, Guards, Own, Trust, Withdrawal};

use super::{Config, ReadyTimeouts};

/// Mirror remote clusters into the store that this cluster's agents read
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
    /// The local cluster
    #[command(flatten)]
    pub own: Own,
    /// Key-value store: etcd
    #[arg(long, default_value = "etcd", value_parser = ["etcd"])]
    pub kvstore: String,
    /// The store to write to: etcd.address=URL or etcd.config=FILE, and optionally etcd.qps=N, etcd.bootstrapQps=N,
    /// etcd.maxInflight=N. All limits but bootstrapQps also apply to each remote cluster's store
    #[arg(long, default_value = "", value_name = "KEY=VALUE,...")]
    pub kvstore_opt: String,
    /// How long mirrored keys stay in the store after this process stops renewing them
    #[arg(long, default_value = "15m", value_parser = kvstore::lease_ttl)]
    pub kvstore_lease_ttl: Duration,
    /// Write a heartbeat to the store. Only for a store that no operator writes one to
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub enable_heartbeat: bool,
    /// Port of /readyz, /healthz and /metrics
    #[arg(long, default_value_t = 9880)]
    pub health_port: u16,
    /// Address to listen on for --health-port
    #[arg(long, default_value = "::")]
    pub health_address: IpAddr,
    /// Who may read /metrics at --health-port: all, local (processes of this machine)
    #[arg(long, value_enum, default_value = "all", hide_possible_values = true)]
    pub health_metrics_for: runtime::Audience,
    /// Additional address of /metrics, such as :9964
    #[arg(long, value_parser = runtime::listen_address)]
    pub prometheus_serve_addr: Option<SocketAddr>,
    /// What is mirrored
    #[command(flatten)]
    pub mirror: MirrorArgs,
    /// Secrets and ConfigMaps that are kept as files
    #[command(flatten, next_help_heading = None)]
    pub k8s_files: k8s::ObjectFiles,
    /// Logging
    #[command(flatten)]
    pub log: runtime::LogOptions,
}

/// What is mirrored, wherever the mirror runs.
#[derive(Debug, Clone, clap::Args)]
pub struct MirrorArgs {
    /// Directory with one etcd client file per remote cluster; the file's name is the cluster's name. Changes apply at once
    #[arg(long)]
    pub clustermesh_config: Option<PathBuf>,
    /// What happens to a lost cluster's backends
    #[command(flatten)]
    pub withdrawal: Withdrawal,
    /// How long /readyz waits for a remote cluster that is not connected
    #[arg(long, default_value = "15s", value_parser = kvstore::time)]
    pub per_cluster_ready_timeout: Duration,
    /// How long /readyz waits for all remote clusters together
    #[arg(long, default_value = "10m", value_parser = kvstore::time)]
    pub global_ready_timeout: Duration,
    /// Keep the mirrored data of a remote cluster after its client file is removed
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set, hide = true)]
    pub disable_drain_on_disconnection: bool,
    /// Check keys before they are mirrored, and leave out what agents would refuse
    #[arg(long, default_value_t = true, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    pub kvstoremesh_validate: bool,
    /// Which addresses a remote cluster may claim: pinned, declared or compatible. Give the
    /// agents the same
    #[arg(long, default_value = "declared")]
    pub clustermesh_trust: Trust,
    /// Further limits and checks for remote clusters
    #[command(flatten)]
    pub guards: Guards,
    /// Address of the status API, which `kvstoremesh-dbg status` reads
    #[arg(long, default_value = "localhost:9889", value_parser = runtime::listen_address)]
    pub api_serve_addr: SocketAddr,
}

// === impl MirrorArgs ===

impl MirrorArgs {
    /// The configuration for a store whose heartbeat another process writes.
    pub(crate) fn config(&self, own: Own, connect: Connect, lease_ttl: Duration) -> Config {
        Config {
            own,
            connect,
            directory: self.clustermesh_config.clone(),
            lease_ttl,
            withdrawal: self.withdrawal,
            ready_timeouts: ReadyTimeouts { connected: self.per_cluster_ready_timeout, all: self.global_ready_timeout },
            validate: self.kvstoremesh_validate,
            trust: self.clustermesh_trust,
            guards: self.guards,
            heartbeat: false,
            keep_removed: self.disable_drain_on_disconnection,
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(clap::Parser)]
    struct Command {
        #[command(flatten)]
        args: Args,
    }

    #[test]
    fn defaults_are_ciliums_and_addresses_are_gos() {
        let parse = |words: &[&str]| Command::try_parse_from(["kvstoremesh"].iter().chain(words)).map(|it| it.args);
        let args = parse(&[]).unwrap();
        assert_eq!(
            (args.mirror.per_cluster_ready_timeout.as_secs(), args.mirror.global_ready_timeout.as_secs()),
            (15, 600)
        );
        assert!(args.mirror.kvstoremesh_validate && args.mirror.withdrawal == Withdrawal::default());
        assert_eq!((args.health_port, args.mirror.api_serve_addr.port()), (9880, 9889));
        assert!(args.mirror.api_serve_addr.ip().is_loopback());
        assert!(!parse(&["--kvstoremesh-validate=false"]).unwrap().mirror.kvstoremesh_validate);
        assert!(parse(&["--enable-heartbeat"]).unwrap().enable_heartbeat, "as a flag");
        assert_eq!(parse(&[]).unwrap().health_metrics_for, runtime::Audience::All);
        assert!(parse(&["--health-metrics-for=local"]).is_ok());
        assert!(parse(&["--enable-heartbeat=true"]).unwrap().enable_heartbeat, "as in a ConfigMap");
        let everywhere = parse(&["--prometheus-serve-addr=:9964"]).unwrap().prometheus_serve_addr;
        assert_eq!(everywhere, "[::]:9964".parse().ok());
        for bad in ["--prometheus-serve-addr=9964", "--clustermesh-cache-ttl=5", "--kvstore-lease-ttl=1s"] {
            assert!(parse(&[bad]).is_err(), "{bad}");
        }
    }
}
