//! `causeway chart hand-over-store`: holds up the end of a pod whose member the store cannot do without, until another has its data.
//!
//! A drain waits for the pod to end, and a node pool deletes the machine right after that. The kubelet runs this before it stops
//! the containers, for as long as the pod's grace period allows.

use std::time::Duration;

use anyhow::{Context, Result};
use k8s::Connection;
use serde_json::Value;

use super::node::{self, Node, Selector};
use super::plan::FEW;
use super::record::{Members, Record};
use crate::commands::chart::Object;

/// The pod's successor gets a node only when this pod is gone. By then the placer must have seen whether the node is cordoned.
const AT_LEAST: Duration = Duration::from_secs(2);
/// The time between two looks at the record.
const EVERY: Duration = Duration::from_millis(500);
/// How long the placer may take to name a successor for a cordoned node. The same drain may have evicted it. A machine that is
/// removed takes its disk along, and its replacement may still be starting, so there the pod stays for as long as it may.
const FOR_SUCCESSOR: Duration = Duration::from_secs(20);

#[derive(clap::Args)]
pub(crate) struct HandOver {
    #[command(flatten)]
    record: Object,
    /// Name of this node
    #[arg(long, env = "K8S_NODE_NAME")]
    node_name: String,
    #[command(flatten)]
    selector: Selector,
}

#[derive(Debug, PartialEq, Eq)]
enum Duty {
    None,
    /// The store needs this member, and no other is on its way.
    WaitForSuccessor,
    ServeSuccessor,
}

impl HandOver {
    pub(crate) async fn run(self) -> Result<()> {
        // Without an API server there is no drain.
        let (is_leaving, ()) = tokio::join!(tokio::time::timeout(AT_LEAST, self.leaving()), runtime::sleep(AT_LEAST));
        let Ok(Ok(Some((connection, object)))) = is_leaving else { return Ok(()) };
        let (began, may_return) = (runtime::now(), !node::is_being_removed(&object));
        loop {
            let record = Record::read(&connection, &self.record.namespace, &self.record.name).await?;
            match duty(&record.members, &self.node_name) {
                Duty::None => return Ok(()),
                Duty::WaitForSuccessor if may_return && runtime::now() - began > FOR_SUCCESSOR => return Ok(()),
                _ => runtime::sleep(EVERY).await,
            }
        }
    }

    /// A connection and the Node, if this is leaving.
    async fn leaving(&self) -> Result<Option<(Connection, Value)>> {
        let connection = Connection::open(&self.record.api_server).await?;
        let object = connection.get(&format!("/api/v1/nodes/{}", self.node_name)).await?.context("the Node is gone")?;
        Ok(Node::of(&object, &self.selector, true).is_leaving.then_some((connection, object)))
    }
}

fn duty(members: &Members, node: &str) -> Duty {
    let voters = members.values().filter(|member| member.is_voter()).count();
    match members.get(node) {
        Some(own) if !own.is_voter() || own.loss.is_some() || voters > FEW => Duty::None,
        Some(_) if members.len() == 1 => Duty::WaitForSuccessor,
        Some(_) => Duty::ServeSuccessor,
        None => Duty::None,
    }
}

#[cfg(test)]
mod tests {
    use super::super::record::{Member, Role};
    use super::*;

    #[test]
    fn only_a_member_that_the_majority_needs_stays() {
        let of_first = |roles: &[Role]| {
            let members = roles.iter().map(|role| Member { role: Some(*role), ..Member::default() });
            duty(&["a", "b", "c"].map(str::to_owned).into_iter().zip(members).collect(), "a")
        };
        let (voter, learner) = (Role::Voter, Role::Learner);
        assert_eq!(of_first(&[voter]), Duty::WaitForSuccessor);
        for roles in [&[voter, learner][..], &[voter, voter], &[voter, voter, learner]] {
            assert_eq!(of_first(roles), Duty::ServeSuccessor);
        }
        for roles in [&[][..], &[learner, voter], &[voter, voter, voter]] {
            assert_eq!(of_first(roles), Duty::None);
        }
    }
}
