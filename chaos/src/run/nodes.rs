//! Agents and what they say of themselves, as scenarios use them.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use testbed::{NodePlan, Process};

use super::Run;

impl Run {
    /// A node's plan.
    pub(crate) fn node(&self, node: &str) -> Result<NodePlan> {
        self.demo.mesh.node(node).cloned()
    }

    /// An agent's process.
    pub(crate) fn agent(&mut self, node: &str) -> Result<&mut Process> {
        self.demo.mesh.agents.get_mut(node).with_context(|| format!("{node} has no agent"))
    }

    /// Starts an agent that has ended, and waits until it is ready.
    pub(crate) fn start_agent(&mut self, node: &str) -> Result<()> {
        self.demo.mesh.restart(|parts| parts.agents.get_mut(node))?;
        let node = self.node(node)?;
        self.demo.mesh.wait_ready(&node)
    }

    /// Ends an agent, starts it with another command line, and waits until it is ready.
    pub(crate) fn restart_agent_as(&mut self, node: &str, words: Vec<String>) -> Result<()> {
        self.agent(node)?.stop()?;
        self.demo.mesh.restart_agent_as(node, words)?;
        let node = self.node(node)?;
        self.demo.mesh.wait_ready(&node)
    }

    /// Logs the last line of an agent's brief status, whether it is healthy or not.
    pub(crate) fn log_agent_status(&mut self, node: &str) -> Result<()> {
        let node = self.node(node)?;
        let status = self.demo.mesh.causeway(&node, &["status", "--brief"]);
        let status = status.unwrap_or_else(|error| format!("{error:#}"));
        let last = status.lines().rfind(|line| !line.trim().is_empty()).unwrap_or_default().trim();
        self.log_status(format!("{}: {last}", node.name));
        Ok(())
    }

    /// The status of an agent that reports a failure.
    ///
    /// # Errors
    ///
    /// When it reports none.
    pub(crate) fn failing_status(&self, node: &str) -> Result<String> {
        let node = self.node(node)?;
        match self.demo.mesh.causeway(&node, &["status"]) {
            Ok(text) => bail!("the agent reports that it is healthy: {text}"),
            Err(error) => Ok(format!("{error:#}")),
        }
    }

    /// Waits until an agent's status names its store as failing, and logs that line.
    pub(crate) fn wait_for_store_failure(&mut self, node: &str, within: Duration) -> Result<()> {
        let since = Instant::now();
        let line = testbed::wait_until("the agent reports that its store is unreachable", within, || {
            let status = self.failing_status(node)?;
            let line = status.lines().find(|line| line.starts_with("KVStore") && line.contains("Failure"));
            line.map(str::to_owned).with_context(|| format!("status does not name the store: {status}"))
        })?;
        let words = line.split_whitespace().collect::<Vec<_>>().join(" ");
        self.evidence(format!("{node} reports it after {:.0} s", since.elapsed().as_secs_f64()));
        self.log_status(format!("{node}: {words}"));
        Ok(())
    }

    /// Waits until a store refuses connections from a node: nobody listens at its address.
    pub(crate) fn wait_until_refused(&self, node: &str, store: Ipv4Addr) -> Result<String> {
        let endpoint = SocketAddr::new(store.into(), 2379);
        let netns = netlink::Namespace::open(&self.node(node)?.netns)?;
        // The threads of a killed process end one after the other, and its sockets with the last.
        testbed::wait_until("nobody listens any more", Duration::from_secs(2), || {
            match netns.enter(|| TcpStream::connect_timeout(&endpoint, Duration::from_secs(1)))? {
                Err(error) if error.kind() == ErrorKind::ConnectionRefused => Ok(format!("{endpoint} refuses")),
                other => bail!("a connection to {endpoint} ends with {other:?}"),
            }
        })
    }
}
