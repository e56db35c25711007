//! Asks each recorded member who it is, because the record cannot know what somebody has done to a disk.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use kvstore::EtcdConfig;

use super::membership::at;
use super::record::{Disk, Loss, Members, Snapshot};

/// What the member on a node says of itself.
pub(super) struct Answer {
    node: String,
    cluster_id: u64,
    member_id: u64,
    revision: i64,
    /// It is the only member of its store.
    is_alone: bool,
    /// A member whose disk hangs has none.
    has_leader: bool,
    /// Its disk is full, or has lost its files.
    lacks_room: bool,
}

pub(super) async fn ask(client: &EtcdConfig, members: &Members, within: Duration) -> Vec<Answer> {
    let serving = members.iter().filter_map(|(node, member)| Some((node, member.serving_address()?)));
    let asking = serving.map(|(node, address)| {
        tokio::time::timeout(within, async move {
            let mut member = kvstore::member_client(&at(client, vec![address])).await.ok()?;
            let status = member.status().await.ok()?;
            // Without a leader it may wait to hear of the placer's user. One that is alone leads.
            let has_leader = status.leader() != 0;
            let is_alone = has_leader && member.member_list().await.is_ok_and(|list| list.members().len() == 1);
            let header = status.header()?;
            let (cluster_id, member_id, revision) = (header.cluster_id(), header.member_id(), header.revision());
            let lacks_room = kvstore::lacks_room(&status);
            Some(Answer { node: node.clone(), cluster_id, member_id, revision, is_alone, has_leader, lacks_room })
        })
    });
    join_all(asking).await.into_iter().flatten().flatten().collect()
}

/// By node.
pub(super) fn disks(answers: &[Answer]) -> BTreeMap<String, Disk> {
    let disk = |answer: &Answer| Disk { store_id: answer.cluster_id, revision: answer.revision, ..Disk::default() };
    answers.iter().map(|answer| (answer.node.clone(), disk(answer))).collect()
}

/// The nodes whose members run, but cannot take writes. Their pods may be ready.
pub(super) fn ailing(answers: &[Answer]) -> BTreeSet<String> {
    let has_leader = answers.iter().any(|answer| answer.has_leader);
    let ailing = answers.iter().filter(|answer| answer.lacks_room || (has_leader && !answer.has_leader));
    ailing.map(|answer| answer.node.clone()).collect()
}

/// The members, with a mark on each that belongs to another store than the rest.
pub(super) fn judge(members: &Members, answers: &[Answer]) -> Members {
    let mut judged = members.clone();
    if members.len() < 2 {
        return judged;
    }
    let size = |answer: &&Answer| answers.iter().filter(|other| other.cluster_id == answer.cluster_id).count();
    let main = answers.iter().max_by_key(|answer| (size(answer), answer.revision));
    for answer in answers {
        let Some(member) = judged.get_mut(&answer.node) else { continue };
        if member.id.is_some_and(|id| id != answer.member_id) {
            // Among others, it shows that the record is old. Its pod then stops it, and says what its disk has.
            if answer.is_alone {
                member.snapshot = Some(Snapshot::InPlace);
            }
        } else if main.is_some_and(|main| main.cluster_id != answer.cluster_id) {
            member.loss = Some(Loss::Data);
        }
    }
    judged
}

#[cfg(test)]
mod tests {
    use super::super::record::Member;
    use super::*;

    /// The members a, b and c have the IDs 1, 2 and 3. Each answers with the ID of its cluster, its own, and its revision.
    fn marks(answers: [(u64, u64, i64); 3]) -> Vec<(Option<Snapshot>, Option<Loss>)> {
        let names = ["a", "b", "c"].map(str::to_owned);
        let members = names.iter().cloned().zip((1..).map(|id| Member { id: Some(id), ..Member::default() }));
        let is_alone = move |id| answers.iter().filter(|(cluster_id, ..)| *cluster_id == id).count() == 1;
        let answers = names.iter().cloned().zip(answers);
        let answer = |(node, (cluster_id, member_id, revision))| Answer {
            node,
            cluster_id,
            member_id,
            revision,
            is_alone: is_alone(cluster_id),
            has_leader: true,
            lacks_room: false,
        };
        let judged = judge(&members.collect(), &Vec::from_iter(answers.map(answer)));
        judged.values().map(|member| (member.snapshot, member.loss)).collect()
    }

    #[test]
    fn of_several_stores_the_restored_one_stays_or_else_the_largest() {
        let (well, lost, restored) = ((None, None), (None, Some(Loss::Data)), (Some(Snapshot::InPlace), None));
        assert_eq!(marks([(7, 1, 5), (7, 2, 6), (7, 3, 5)]), [well; 3]);
        assert_eq!(marks([(7, 1, 5), (8, 99, 2), (7, 3, 5)]), [well, restored, well]);
        assert_eq!(marks([(7, 1, 5), (8, 2, 9), (7, 3, 5)]), [well, lost, well]);
        assert_eq!(marks([(7, 1, 5), (8, 2, 9), (9, 3, 5)]), [lost, well, lost], "each was forced to stand alone");
        assert_eq!(marks([(8, 11, 5), (8, 12, 6), (8, 13, 5)]), [well; 3], "the record is from before a founding");
    }
}
