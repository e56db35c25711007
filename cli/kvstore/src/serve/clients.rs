//! etcd's flags for client connections: keep-alives and the JSON gateway.

use std::time::Duration;

use kvstore_server::ClientOptions;

use super::duration::duration;

#[derive(clap::Args)]
#[group(id = "clients")]
pub(super) struct Args {
    /// Shortest interval at which a client may send keep-alive pings; no limit by default
    #[arg(long, value_parser = span)]
    grpc_keepalive_min_time: Option<Duration>,
    /// Time after which an idle connection gets a keep-alive ping; 60s by default
    #[arg(long, value_parser = span)]
    grpc_keepalive_interval: Option<Duration>,
    /// Time after which a connection without a response to the ping is closed; 20s by default
    #[arg(long, value_parser = span)]
    grpc_keepalive_timeout: Option<Duration>,
    /// Serve the JSON gateway below /v3/
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    enable_grpc_gateway: Option<bool>,
    /// Host names accepted in HTTP requests without TLS; any by default
    #[arg(long, value_delimiter = ',')]
    host_whitelist: Option<Vec<String>>,
    /// Web origins that may use the gateway (CORS); none by default, * for all
    #[arg(long, value_delimiter = ',')]
    cors: Vec<String>,
}

/// Parses a duration that may be zero, which means the default, as in etcd.
fn span(text: &str) -> Result<Duration, String> {
    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    if !digits.is_empty() && digits.bytes().all(|digit| digit == b'0') {
        return Ok(Duration::ZERO);
    }
    duration(text)
}

// === impl Args ===

impl Args {
    pub(super) fn clients(self) -> ClientOptions {
        let defaults = ClientOptions::default();
        let or = |given: Option<Duration>, default| given.filter(|given| !given.is_zero()).unwrap_or(default);
        ClientOptions {
            leases_need_root: false,
            keepalive_min_time: or(self.grpc_keepalive_min_time, defaults.keepalive_min_time),
            keepalive_interval: or(self.grpc_keepalive_interval, defaults.keepalive_interval),
            keepalive_timeout: or(self.grpc_keepalive_timeout, defaults.keepalive_timeout),
            gateway: self.enable_grpc_gateway.unwrap_or(defaults.gateway),
            host_whitelist: self.host_whitelist.unwrap_or(defaults.host_whitelist),
            cors: self.cors,
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: Args,
    }

    fn clients(words: &[&str]) -> ClientOptions {
        Line::parse_from(["x"].iter().chain(words)).args.clients()
    }

    #[test]
    fn what_is_not_given_or_zero_is_the_default() {
        let defaults = ClientOptions::default();
        for words in
            [vec![], vec!["--grpc-keepalive-interval=0s", "--grpc-keepalive-timeout=0", "--enable-grpc-gateway"]]
        {
            assert_eq!(format!("{:?}", clients(&words)), format!("{defaults:?}"));
        }
        let given = clients(&["--grpc-keepalive-min-time=5s", "--grpc-keepalive-interval=2h", "--host-whitelist=a,b"]);
        assert_eq!((given.keepalive_min_time.as_secs(), given.keepalive_interval.as_secs()), (5, 7200));
        assert_eq!(given.host_whitelist, ["a", "b"]);
        assert!(!clients(&["--enable-grpc-gateway=false"]).gateway);
    }
}
