//! Judges a recovery by what the members have answered.

use bootstrap::Answering;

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

/// Why this is the wrong moment or the wrong server. `own_revision` is `None` for a snapshot, which is meant to be older.
pub(super) fn objection(members: &[Answering], own_revision: Option<i64>) -> Option<String> {
    let others = || members.iter().filter(|member| !member.is_own);
    if let Some(working) = others().find(|member| member.has_leader) {
        return Some(format!(
            "the store works, since the member at {} has a leader. To bring only this server back, run `causeway join {0} TOKEN \
             --server`",
            working.host
        ));
    }
    if members.iter().any(|member| member.has_leader && member.voters > 1) {
        return Some(
            "the store works, since this server's member has a leader. The others do not answer here: open their TCP port 2379"
                .to_owned(),
        );
    }
    if own_revision.is_none() && members.iter().any(|member| member.has_leader) {
        return Some("the store works, and the snapshot would take the place of its data".to_owned());
    }
    let (own, furthest) = (own_revision?, others().max_by_key(|member| member.revision)?);
    (furthest.revision > own).then(|| {
        format!(
            "the member at {} has revision {}, and this one {own}: run the command there",
            furthest.host, furthest.revision
        )
    })
}

pub(super) fn losses(members: &[Answering], kept: i64) -> String {
    let start = format!("the store goes on from revision {kept}");
    match members.iter().max_by_key(|member| member.revision).filter(|member| member.revision > kept) {
        Some(furthest) => {
            format!("{start}; the writes up to revision {}, which {} has, are lost", furthest.revision, furthest.host)
        }
        None => format!("{start}; later writes, if there were any, are lost"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(host: &str, revision: i64, has_leader: bool) -> Answering {
        Answering {
            host: host.to_owned(),
            is_own: host == "own",
            cluster_id: 7,
            revision,
            has_leader,
            knows_this_server: true,
            voters: 1,
        }
    }

    #[test]
    fn a_server_that_the_others_have_removed_cannot_replace_their_store() {
        assert_eq!(would_go_on(&[member("a2", 5, true)]), None);
        let without = Answering { knows_this_server: false, ..member("a2", 5, false) };
        assert_eq!(would_go_on(&[member("own", 5, false), without]), Some("a2"));
    }

    #[test]
    fn a_working_store_and_a_member_with_later_writes_are_objections() {
        assert_eq!(objection(&[member("own", 5, true)], Some(5)), None, "a run that was cut short is repeated");
        assert!(objection(&[member("a2", 5, true)], Some(5)).unwrap().contains("the store works"));
        assert!(objection(&[member("own", 5, true)], None).unwrap().contains("the store works"));
        let cut_off = Answering { voters: 3, ..member("own", 5, true) };
        assert!(objection(&[cut_off], Some(5)).unwrap().contains("this server's member has a leader"));
        let survivors = [member("own", 5, false), member("a2", 9, false)];
        assert!(objection(&survivors, Some(5)).unwrap().contains("run the command there"));
        assert_eq!(objection(&survivors, None), None);
        assert!(losses(&survivors, 3).contains("up to revision 9, which a2 has"));
    }
}
