//! The capability `portMappings`: host ports, which the agent checks and serves.

use std::fmt;

use serde::Deserialize;

/// containerd writes the names of its Go fields.
#[derive(Debug, Deserialize)]
pub(crate) struct PortMapping {
    #[serde(rename = "hostPort", alias = "HostPort")]
    host_port: i64,
    #[serde(rename = "containerPort", alias = "ContainerPort")]
    container_port: i64,
    #[serde(default, alias = "Protocol")]
    protocol: String,
    #[serde(default, rename = "hostIP", alias = "HostIP")]
    host_ip: String,
}

/// In the form of [`model::HostPort`].
impl fmt::Display for PortMapping {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host_ip.as_str() {
            "" => {}
            ip if ip.contains(':') => write!(f, "[{ip}]:")?,
            ip => write!(f, "{ip}:")?,
        }
        let protocol = if self.protocol.is_empty() { "tcp" } else { &self.protocol };
        write!(f, "{}:{}/{protocol}", self.host_port, self.container_port)
    }
}
