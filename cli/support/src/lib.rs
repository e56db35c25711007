//! What the commands of `causeway` share: their output, and their ways to an agent and to a Kubernetes cluster.

pub mod abridge;
pub mod client;
pub mod cni_plugin;
pub mod endpoint_name;
pub mod junit;
pub mod kubernetes;
pub mod output;
pub mod retry;
pub mod view;

use std::time::Duration;

/// Parses the value of an option that is a time limit.
pub fn timeout(text: &str) -> Result<Duration, String> {
    let time = runtime::duration(text).filter(|time| !time.is_zero());
    time.ok_or_else(|| format!("{text:?} is not a time such as 5s"))
}
