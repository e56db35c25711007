//! The ConfigMap that lists the members. Placer and pods both change it, each only if nobody else has since it was read.

use std::collections::BTreeMap;
use std::net::IpAddr;

use anyhow::{Context, Result};
use k8s::Connection;
use serde::{Deserialize, Serialize};
use serde_json::json;

const MEMBERS: &str = "causeway/members";
/// The annotation with the node of a store that ran before there was a record. The chart writes it.
const PINNED_BEFORE: &str = "causeway/pinned-before";
/// Annotations for `causeway status`: why the placer is stuck, and why there are fewer members than were asked for.
const PROBLEM: &str = "causeway/problem";
const SHORTFALL: &str = "causeway/shortfall";
/// The last time that the store has lost writes. It stays until somebody removes it.
const LOSS: &str = "causeway/loss";
/// The key that clients read.
const ADDRESSES: &str = "store.address";

/// By the name of the node.
pub(super) type Members = BTreeMap<String, Member>;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Member {
    /// Tells this member's data from that of earlier members on the node, which would bring back deleted keys.
    pub(super) instance: String,
    pub(super) origin: Origin,
    /// The ID in the store, once it has been added there.
    pub(super) id: Option<u64>,
    /// The ID of its store, once it has been seen running. 0.3.0 recorded none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) store_id: Option<u64>,
    /// For a founder: the stores whose place it takes. Its snapshot or disk may be older than they are.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) replaces: Vec<u64>,
    /// `None` until it has been seen running.
    pub(super) role: Option<Role>,
    /// From its pod.
    pub(super) address: Option<IpAddr>,
    /// Where the other members call it. The chart compares `store.peerPort` with this. 0.3.0 recorded none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) peer_port: Option<u16>,
    pub(super) loss: Option<Loss>,
    /// After a loss, if its pod has found data that it can read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) disk: Option<Disk>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) snapshot: Option<Snapshot>,
}

/// What the data of a stopped member says.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Disk {
    pub(super) store_id: u64,
    /// The stores whose place that one has taken. Their revisions may be higher.
    pub(super) replaces: Vec<u64>,
    pub(super) revision: i64,
    /// The nodes of the other members that it knows. They may have later data, of which the record knows nothing.
    pub(super) others: Vec<String>,
    /// It has acknowledged writes that the other members have forgotten.
    #[serde(default)]
    pub(super) has_own_writes: bool,
    /// Somebody has restored a snapshot on it, on which no member has run.
    #[serde(default)]
    pub(super) is_just_restored: bool,
}

/// A snapshot that has been restored on a member's node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Snapshot {
    /// It waits beside the member's data.
    Staged,
    /// The placer has made this member a founder, which starts from the staged snapshot.
    Accepted,
    /// Somebody has put it in the place of the member's data.
    InPlace,
}

/// What the placer tells people.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Notes {
    pub(super) problem: Option<String>,
    pub(super) shortfall: Option<String>,
}

/// Where a member's first data comes from.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Origin {
    #[default]
    OtherMembers,
    /// It founds the cluster, and agents fill it.
    Nothing,
    /// It founds the cluster with what its node has.
    OwnDisk,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Role {
    Learner,
    Voter,
}

/// Why a pod cannot run its member any more.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Loss {
    /// The disk has nothing that a store could go on from.
    Data,
    /// The disk may have data, but not that of the recorded member at the recorded address.
    #[serde(rename = "address")]
    Mismatch,
}

/// The ConfigMap, as it was read.
pub(super) struct Record {
    pub(super) members: Members,
    pub(super) pinned_before: Option<String>,
    /// A name for new members that no earlier one has had.
    pub(super) next_instance: String,
    pub(super) tells_of_loss: bool,
    notes: Notes,
    path: String,
    version: String,
}

// === impl Member ===

impl Member {
    pub(super) fn is_founder(&self) -> bool {
        self.origin != Origin::OtherMembers
    }

    pub(super) fn is_voter(&self) -> bool {
        self.role.map_or(self.is_founder(), |role| role == Role::Voter)
    }

    /// Whether the same ConfigMap has given out that [`Self::instance`].
    pub(super) fn is_of_same_record(&self, instance: &str) -> bool {
        self.instance.split('/').next() == instance.split('/').next()
    }

    /// Where it serves clients, if it does.
    pub(super) fn serving_address(&self) -> Option<IpAddr> {
        let is_usable = self.loss.is_none() && self.snapshot != Some(Snapshot::InPlace);
        self.address.filter(|_| is_usable && (self.role.is_some() || self.is_founder()))
    }
}

// === impl Record ===

impl Record {
    pub(super) async fn read(connection: &Connection, namespace: &str, name: &str) -> Result<Self> {
        let path = format!("/api/v1/namespaces/{namespace}/configmaps/{name}");
        let object = connection.get(&path).await.with_context(|| format!("read ConfigMap {namespace}/{name}"))?;
        let object = object.with_context(|| format!("there is no ConfigMap {namespace}/{name}"))?;
        let text = |name: &str| object["metadata"][name].as_str().unwrap_or_default();
        let annotation = |name: &str| object["metadata"]["annotations"][name].as_str();
        let members = serde_json::from_str(annotation(MEMBERS).unwrap_or("{}")).with_context(|| {
            format!("the annotation {MEMBERS} of ConfigMap {namespace}/{name} is damaged: remove it")
        })?;
        let (version, pinned_before) = (text("resourceVersion").to_owned(), annotation(PINNED_BEFORE).map(Into::into));
        let [problem, shortfall] = [PROBLEM, SHORTFALL].map(|name| annotation(name).map(Into::into));
        let next_instance = format!("{}/{version}", text("uid"));
        let notes = Notes { problem, shortfall };
        let tells_of_loss = annotation(LOSS).is_some();
        Ok(Self { members, pinned_before, next_instance, tells_of_loss, notes, path, version })
    }

    pub(super) async fn tell_loss(&self, connection: &Connection, loss: &str) -> Result<()> {
        let patch = json!({"metadata": {"annotations": {LOSS: dated(loss)}}});
        connection.patch(&self.path, &patch).await.map(drop).context("record that the store has lost writes")
    }

    pub(super) async fn tell(&self, connection: &Connection, notes: &Notes) -> Result<()> {
        if *notes == self.notes {
            return Ok(());
        }
        let patch = json!({"metadata": {"annotations": {PROBLEM: notes.problem, SHORTFALL: notes.shortfall}}});
        connection.patch(&self.path, &patch).await.map(drop).context("record the state of the placer")
    }

    /// Fails if the ConfigMap has changed since it was read.
    pub(super) async fn write(&self, connection: &Connection, members: &Members) -> Result<()> {
        self.write_with(connection, members, None).await
    }

    /// The same, with the words for the writes that are lost with these members.
    pub(super) async fn write_with(
        &self,
        connection: &Connection,
        members: &Members,
        loss: Option<String>,
    ) -> Result<()> {
        if *members == self.members {
            return Ok(());
        }
        let addresses: String =
            members.values().filter_map(Member::serving_address).map(|ip| format!("{ip}\n")).collect();
        let mut annotations = json!({MEMBERS: serde_json::to_string(members)?, PINNED_BEFORE: null});
        if let Some(loss) = loss {
            annotations[LOSS] = dated(&loss).into();
        }
        let patch = json!({
            "metadata": {"resourceVersion": self.version, "annotations": annotations},
            "data": {ADDRESSES: (!addresses.is_empty()).then_some(addresses)},
        });
        connection.patch(&self.path, &patch).await.map(drop).context("record the members of the store")
    }
}

fn dated(loss: &str) -> String {
    format!("at {:.0}, {loss}", jiff::Timestamp::now())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_members_that_0_3_has_recorded_are_read_whole() {
        let objects = include_str!("../../../../../../tests/released/1741278b/objects.json");
        let objects: Vec<serde_json::Value> = serde_json::from_str(objects).unwrap();
        let recorded = objects.iter().find_map(|object| object["metadata"]["annotations"][MEMBERS].as_str()).unwrap();
        let members: Members = serde_json::from_str(recorded).unwrap();
        assert!(members["east-1"].is_voter() && members["east-1"].serving_address().is_some());
        assert_eq!(serde_json::to_string(&members).unwrap(), recorded);
    }
}
