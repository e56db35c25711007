//! Judges a recovery by what the members have answered.

use bootstrap::Answering;
use kvstore_server::LogEnd;

use super::survey::Survey;

/// What a member has.
#[derive(Debug, Clone, Copy)]
pub(super) struct Position {
    pub(super) cluster_id: u64,
    pub(super) revision: i64,
    pub(super) log_end: Option<LogEnd>,
}

impl Position {
    /// As in an election, where that can be told: a member without a leader has not applied the end of its log.
    fn is_behind(&self, other: &Self) -> bool {
        match (self.log_end, other.log_end) {
            (Some(own), Some(theirs)) if self.cluster_id == other.cluster_id => own < theirs,
            _ => self.revision < other.revision,
        }
    }
}

/// A member keeps its leader for a moment after it has lost the majority, and two without one may be electing it.
pub(super) fn may_change_soon(members: &[Answering]) -> bool {
    let is_led_by_silent =
        !members.is_empty() && members.iter().all(|member| member.is_own && member.has_leader && member.voters > 1);
    is_led_by_silent || members.iter().filter(|member| !member.is_own && !member.has_leader).count() > 1
}

/// The host of a member that no longer listens to this server, and so cannot be told to stop.
pub(super) fn would_go_on(members: &[Answering]) -> Option<&str> {
    members.iter().find(|member| !member.is_own && !member.knows_this_server).map(|member| member.host.as_str())
}

/// Why this is the wrong moment or the wrong server. `own` is `None` for a snapshot, which is meant to be older.
pub(super) fn objection(survey: &Survey, own: Option<Position>) -> Option<String> {
    let members = &survey.members;
    let others = || members.iter().filter(|member| !member.is_own);
    if let Some(working) = others().find(|member| member.has_leader) {
        return Some(works_elsewhere(working));
    }
    if members.iter().any(|member| member.has_leader && member.voters > 1) {
        return Some(
            "the store works, since this server's member has a leader. The others do not answer here: open their TCP port 2379"
                .to_owned(),
        );
    }
    if own.is_none() && members.iter().any(|member| member.has_leader) {
        return Some("the store works, and the snapshot would take the place of its data".to_owned());
    }
    let own = own?;
    let later = others().filter(|member| own.is_behind(&survey.position_of(member)));
    let furthest = later.max_by_key(|member| (survey.log_ends.get(&member.host), member.revision))?;
    Some(has_later_writes(furthest, own.revision))
}

pub(super) fn has_later_writes(Answering { host, revision, .. }: &Answering, own_revision: i64) -> String {
    format!(
        "the member at {host} has revision {revision}, and later writes than this one with revision {own_revision}: run the command there"
    )
}

pub(super) fn works_elsewhere(working: &Answering) -> String {
    format!(
        "the store works, since the member at {} has a leader. To bring only this server back, run `causeway join {0} TOKEN --server`",
        working.host
    )
}

/// `stored` is what this server's disk has, if its member does not run.
pub(super) fn losses(members: &[Answering], stored: Option<Position>, kept: i64) -> String {
    let start = format!("the store goes on from revision {kept}");
    let answered = members.iter().map(|member| (member.revision, member.host.as_str()));
    match answered.chain(stored.map(|own| (own.revision, "this server"))).max().filter(|(revision, _)| *revision > kept)
    {
        Some((revision, holder)) => {
            format!("{start}; the writes up to revision {revision}, which {holder} has, are lost")
        }
        None => format!("{start}; later writes, if there were any, are lost"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(host: &str, revision: i64, has_leader: bool) -> Answering {
        Answering {
            member_hosts: Vec::new(),
            data: bootstrap::DataState::Sound,
            host: host.to_owned(),
            is_own: host == "own",
            cluster_id: 7,
            revision,
            has_leader,
            knows_this_server: true,
            voters: 1,
        }
    }

    fn of(members: &[Answering]) -> Survey {
        Survey { members: members.to_vec(), ..Survey::default() }
    }

    const AT_5: Option<Position> =
        Some(Position { cluster_id: 7, revision: 5, log_end: Some(LogEnd { term: 2, index: 40 }) });

    /// Regression: with five voters, the survivor that had acknowledged a write showed the same revision as one that lacked it.
    #[test]
    fn the_end_of_a_log_counts_before_its_revision() {
        let is_later = |revision, (term, index)| {
            let log_ends = [("a2".to_owned(), LogEnd { term, index })].into();
            objection(&Survey { log_ends, ..of(&[member("a2", revision, false)]) }, AT_5).is_some()
        };
        assert!(is_later(5, (2, 41)) && is_later(4, (3, 39)));
        assert!(!is_later(5, (2, 40)) && !is_later(6, (1, 50)));
    }

    #[test]
    fn a_server_that_the_others_have_removed_cannot_replace_their_store() {
        assert_eq!(would_go_on(&[member("a2", 5, true)]), None);
        let without = Answering { knows_this_server: false, ..member("a2", 5, false) };
        assert_eq!(would_go_on(&[member("own", 5, false), without]), Some("a2"));
    }

    #[test]
    fn a_working_store_and_a_member_with_later_writes_are_objections() {
        assert_eq!(objection(&of(&[member("own", 5, true)]), AT_5), None, "a run that was cut short is repeated");
        assert!(objection(&of(&[member("a2", 5, true)]), AT_5).unwrap().contains("the store works"));
        assert!(objection(&of(&[member("own", 5, true)]), None).unwrap().contains("the store works"));
        let cut_off = Answering { voters: 3, ..member("own", 5, true) };
        assert!(objection(&of(&[cut_off]), AT_5).unwrap().contains("this server's member has a leader"));
        let survivors = [member("own", 5, false), member("a2", 9, false)];
        assert!(objection(&of(&survivors), AT_5).unwrap().contains("run the command there"));
        assert_eq!(objection(&of(&survivors), None), None);
        assert!(losses(&survivors, None, 3).contains("up to revision 9, which a2 has"));
        assert!(losses(&[], AT_5, 3).contains("up to revision 5, which this server has"));
    }
}
