//! `causeway chart hand-over-store`: holds up the end of a pod whose member the store cannot do without, until another has its data.
//!
//! A drain waits for the pod to end, and a node pool deletes the machine right after that. The kubelet runs this before it stops
//! the containers, for as long as the pod's grace period allows.

use std::time::Duration;

use anyhow::Result;
use k8s::Connection;
use serde_json::Value;

use super::node::{self, Node, Selector};
use super::plan::FEW;
use super::record::{Members, Record};
use crate::commands::chart::Object;

/// The pod's successor gets a node only when this pod is gone. By then the placer must have seen whether the node is cordoned.
const AT_LEAST: Duration = Duration::from_secs(2);
/// How long the API server may be away. It has begun a drain a moment before, so after that this is taken for none.
const FOR_NODE: Duration = Duration::from_secs(20);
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
        let connection = Connection::open(&self.record.api_server).await?;
        let (object, ()) =
            tokio::join!(tokio::time::timeout(FOR_NODE, self.node(&connection)), runtime::sleep(AT_LEAST));
        let Ok(Some(object)) = object else { return Ok(()) };
        if Node::of(&object, &self.selector, true).is_leaving {
            let Object { namespace, name, .. } = &self.record;
            let members = async || Ok(Record::read(&connection, namespace, name).await?.members);
            stay(&self.node_name, !node::is_being_removed(&object), members).await;
        }
        Ok(())
    }

    /// `None` if the Node is gone, or an uninstall has taken the right to read it.
    async fn node(&self, connection: &Connection) -> Option<Value> {
        loop {
            match connection.get(&format!("/api/v1/nodes/{}", self.node_name)).await {
                Err(error) if error.is_transient() => runtime::sleep(EVERY).await,
                answer => return answer.ok().flatten(),
            }
        }
    }
}

/// Only the record releases a member: one that cannot be read says nothing, and the kubelet ends the wait in any case.
async fn stay(node: &str, may_return: bool, mut members: impl AsyncFnMut() -> Result<Members>) {
    let began = runtime::now();
    loop {
        match members().await.map(|members| duty(&members, node)) {
            Ok(Duty::None) => return,
            Ok(Duty::WaitForSuccessor) if may_return && runtime::now() - began > FOR_SUCCESSOR => return,
            _ => runtime::sleep(EVERY).await,
        }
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

    /// Regression: two seconds without the API server ended the only member before its successor had the data.
    #[tokio::test(start_paused = true)]
    async fn a_member_stays_through_an_outage_and_until_a_machine_has_started() {
        let began = runtime::now();
        let only = Members::from([("a".to_owned(), Member { role: Some(Role::Voter), ..Member::default() })]);
        let members = async || match (runtime::now() - began).as_secs() {
            10..12 => anyhow::bail!("connection refused"),
            0..300 => Ok(only.clone()),
            _ => Ok(Members::new()),
        };
        stay("a", false, members).await;
        assert_eq!((runtime::now() - began).as_secs(), 300);
    }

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
