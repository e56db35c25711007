//! Asks an agent's local API from this process. A check that is repeated until it holds should use this: a start of
//! `causeway` costs as much CPU as dozens of requests.

use std::os::unix::net::UnixStream;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::{NodePlan, http};

impl NodePlan {
    /// What the node's agent answers to a `GET`, such as `/v1/healthz`.
    ///
    /// # Errors
    ///
    /// When it does not answer, or not with status 200.
    pub fn api(&self, path: &str) -> Result<Value> {
        let ask = || {
            let stream = UnixStream::connect(&self.socket)?;
            stream.set_read_timeout(Some(http::ANSWER * 3))?;
            anyhow::Ok(serde_json::from_str(&http::Client::on(stream).get(path)?)?)
        };
        ask().with_context(|| format!("ask the agent of {} for {path}", self.name))
    }

    /// Waits until the node's kernel has all that a table has now: `policy-map`, `ipcache` or `frontends`.
    ///
    /// # Errors
    ///
    /// When the kernel is still behind after ten seconds.
    pub fn wait_for_kernel(&self, table: &str) -> Result<()> {
        self.api(&format!("/v1/statedb/{table}/realized")).map(drop)
    }
}
