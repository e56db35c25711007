//! Limits and timeouts for clients. Names and defaults are etcd's, except where noted.

use std::time::Duration;

#[derive(Debug, Clone)]
pub struct ClientOptions {
    /// The server pings a connection that was silent for this long. etcd's default is 2 h; a shorter interval finds
    /// dead watchers before their memory matters.
    pub keepalive_interval: Duration,
    /// The connection is closed if it does not answer the ping within this time.
    pub keepalive_timeout: Duration,
    /// Minimum interval between pings of a client; zero, the default, means no limit. etcd's default is 5 s.
    pub keepalive_min_time: Duration,
    /// Serve the JSON gateway below `/v3/`.
    pub gateway: bool,
    /// Host names accepted in HTTP requests without TLS. `*` or an empty list accepts any.
    pub host_whitelist: Vec<String>,
    /// Origins whose web pages may use the gateway (CORS). Empty by default; etcd's default is `*`.
    pub cors: Vec<String>,
    /// Only root may take and end leases. In etcd every user may, so one that may only read can fill the store with them.
    pub leases_need_root: bool,
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self {
            keepalive_interval: Duration::from_secs(60),
            keepalive_timeout: Duration::from_secs(20),
            keepalive_min_time: Duration::ZERO,
            gateway: true,
            host_whitelist: vec!["*".to_owned()],
            cors: Vec::new(),
            leases_need_root: false,
        }
    }
}
