//! What the tests need of the place where they run.

use anyhow::Result;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::options::Options;
use super::probe::{Batch, Outcome};
use super::topology::{Party, Topology};

pub(super) trait Site {
    /// Starts pods and Services, and returns them without their nodes.
    async fn deploy(&mut self, options: &Options) -> Result<Topology>;

    /// Replaces the policies of the last call. It does not wait until they are in force.
    async fn set_policies(&mut self, objects: Vec<Value>) -> Result<()>;

    /// Sends probes from a controlled party.
    async fn probe(&self, from: &Party, batch: Batch) -> Result<Vec<Outcome>>;

    /// `GET path` from the agent of a controlled party's node.
    async fn ask<T: DeserializeOwned>(&self, party: &Party, path: &str) -> Result<T>;

    /// Removes everything, however far `deploy` came, and also what an earlier run left.
    async fn remove(&mut self) -> Result<()>;
}
