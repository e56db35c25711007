//! The options for the maps that track connections.

use std::time::Duration;

use datapath::{FlowSizes, Timeouts};

/// How many flows are tracked, and for how long.
#[derive(Debug, Clone, clap::Args)]
pub struct FlowOptions {
    /// Entries for TCP connections, in each IP family; 0 follows --bpf-map-dynamic-size-ratio
    #[arg(long, default_value_t = 0, value_parser = size)]
    pub bpf_ct_global_tcp_max: u32,
    /// Entries for the flows of all other protocols; 0 follows --bpf-map-dynamic-size-ratio
    #[arg(long, default_value_t = 0, value_parser = size)]
    pub bpf_ct_global_any_max: u32,
    /// Entries for translated TCP connections, two for each; the other protocols get half as many more; 0 follows
    /// --bpf-map-dynamic-size-ratio
    #[arg(long, default_value_t = 0, value_parser = size)]
    pub bpf_nat_global_max: u32,
    /// Share of the machine's memory by which these maps are sized, as in Cilium; they have at least 262144 entries for TCP
    #[arg(long, default_value_t = 0.0025, value_parser = ratio)]
    pub bpf_map_dynamic_size_ratio: f64,
    /// How long an established TCP connection may be silent
    #[arg(long, default_value = "2h13m20s", value_parser = timeout)]
    pub bpf_ct_timeout_regular_tcp: Duration,
    /// How long a TCP connection may take to open
    #[arg(long, default_value = "1m", value_parser = timeout)]
    pub bpf_ct_timeout_regular_tcp_syn: Duration,
    /// How long a closed TCP connection is remembered
    #[arg(long, default_value = "10s", value_parser = timeout)]
    pub bpf_ct_timeout_regular_tcp_fin: Duration,
    /// How long a flow of another protocol may be silent
    #[arg(long, default_value = "1m", value_parser = timeout)]
    pub bpf_ct_timeout_regular_any: Duration,
    /// How long a pod's silent TCP connection to a Service keeps its backend
    #[arg(long, default_value = "2h13m20s", value_parser = timeout)]
    pub bpf_ct_timeout_service_tcp: Duration,
    /// The same for other protocols
    #[arg(long, default_value = "1m", value_parser = timeout)]
    pub bpf_ct_timeout_service_any: Duration,
    /// With --monitor-aggregation medium or maximum: how often a flow is reported
    #[arg(long, default_value = "5s", value_parser = timeout)]
    pub monitor_aggregation_interval: Duration,
}

impl FlowOptions {
    /// `memory` is the machine's, in bytes.
    pub fn apply(&self, config: &mut datapath::Config, memory: u64) {
        let usual = FlowSizes::of_memory((memory as f64 * self.bpf_map_dynamic_size_ratio) as u64);
        let or = |given: u32, usual: u32| if given == 0 { usual } else { given };
        config.flows = FlowSizes {
            tcp: or(self.bpf_ct_global_tcp_max, usual.tcp),
            any: or(self.bpf_ct_global_any_max, usual.any),
            nat: or(self.bpf_nat_global_max, usual.nat),
        };
        let secs = |time: Duration| time.as_secs_f64().ceil() as u64;
        config.timeouts = Timeouts {
            tcp_secs: secs(self.bpf_ct_timeout_regular_tcp),
            syn_secs: secs(self.bpf_ct_timeout_regular_tcp_syn),
            close_secs: secs(self.bpf_ct_timeout_regular_tcp_fin),
            any_secs: secs(self.bpf_ct_timeout_regular_any),
            service_tcp_secs: secs(self.bpf_ct_timeout_service_tcp),
            service_any_secs: secs(self.bpf_ct_timeout_service_any),
            report_secs: secs(self.monitor_aggregation_interval),
        };
    }
}

fn size(text: &str) -> Result<u32, String> {
    let size = text.parse().ok().filter(|size| matches!(size, 0 | 1024..=FlowSizes::MAX));
    size.ok_or_else(|| format!("it is 0, or from 1024 to {}", FlowSizes::MAX))
}

fn ratio(text: &str) -> Result<f64, &'static str> {
    text.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio)).ok_or("it is from 0 to 1, such as 0.0025")
}

fn timeout(text: &str) -> Result<Duration, String> {
    const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);
    let time = kvstore::time(text).map_err(|error| error.to_string())?;
    if time.is_zero() || time > YEAR { Err("it is more than 0s, and at most 8760h".to_owned()) } else { Ok(time) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(words: &[&str], gib: u64) -> Result<datapath::Config, clap::Error> {
        let command = <FlowOptions as clap::Args>::augment_args(clap::Command::new("agent"));
        let matches = command.try_get_matches_from(["agent"].iter().chain(words))?;
        let mut config = datapath::Config::new(std::path::Path::new(""));
        <FlowOptions as clap::FromArgMatches>::from_arg_matches(&matches)?.apply(&mut config, gib << 30);
        Ok(config)
    }

    #[test]
    fn maps_grow_with_the_memory_unless_their_size_is_given() {
        let sizes = |words, gib| config(words, gib).map(|config| config.flows).map(|it| (it.tcp, it.any, it.nat)).ok();
        assert_eq!(sizes(&[], 4), Some((262_144, 65_536, 262_144)));
        assert_eq!(sizes(&[], 256), Some((2_427_904, 1_213_952, 2_427_904)));
        assert_eq!(
            sizes(&["--bpf-map-dynamic-size-ratio=0", "--bpf-ct-global-any-max=5000"], 256),
            Some((262_144, 5000, 262_144))
        );
        assert_eq!(sizes(&["--bpf-ct-global-tcp-max=7"], 4), None);
        assert_eq!(config(&[], 4).unwrap().timeouts, Timeouts::default());
    }
}
