use serde_json::json;

use super::super::node::{CONTROL_PLANE, LABEL, LEARNER, Selector, ZONE};
use super::super::record::Loss;
use super::*;

/// Each Node is a letter and words for its state; `@1` is its zone, and `#7` the revision that its member or pod has told.
/// A disk that is `recovered` has replaced the others' store, and one with `names-d` knows a member on d.
fn with_plan<T>(limit: usize, nodes: &str, look: impl FnOnce(&Plan<'_>) -> T) -> T {
    let selector = Selector {
        node_label: vec!["os=linux".to_owned()],
        harmless_taint: vec!["not-ready".to_owned()],
        only_harmless_taints: nodes.contains("evictable"),
        revoked_node: nodes.split(", ").filter(|it| it.contains("revoked")).map(|it| it[..1].to_owned()).collect(),
        ..Selector::default()
    };
    let (mut all, mut members, mut pinned_before) = (Nodes::new(), Members::new(), None);
    let mut disks = BTreeMap::new();
    for words in nodes.split(", ") {
        let (name, has) = (&words[..1], |word| words.contains(word));
        let labels = json!({
            CONTROL_PLANE: has("control").then_some(""), LABEL: has("labelled").then_some("true"),
            LEARNER: has("joining").then_some("true"), ZONE: words.split_once('@').map(|(_, zone)| zone),
            "os": if has("windows") { "windows" } else { "linux" },
        });
        let taints = ["gpu", "not-ready", "karpenter.sh/disrupted"].into_iter().filter(|key| has(key));
        let effect = if has("NoExecute") { "NoExecute" } else { "NoSchedule" };
        let taints: Vec<_> = taints.map(|key| json!({"key": key, "effect": effect})).collect();
        let object = json!({
            "metadata": {"name": name, "labels": labels},
            "spec": {"unschedulable": has("cordoned") || has("drained"), "taints": taints},
            "status": {"conditions": [{"type": "Ready", "status": if has("down") { "Unknown" } else { "False" }}]},
        });
        let role = has("voter").then_some(Role::Voter).or(has("learner").then_some(Role::Learner));
        if !has("deleted") {
            let has_pod = role.is_some() && !has("drained") && !has("evicted");
            all.insert(name.to_owned(), Node { is_avoided: has("avoided"), ..Node::of(&object, &selector, has_pod) });
        }
        if role.is_some() || has("founding") || has("resuming") || has("asked") {
            let loss = has("wiped").then_some(Loss::Data).or(has("readdressed").then_some(Loss::Mismatch));
            let origin = if has("founding") { Origin::Nothing } else { Origin::OtherMembers };
            let origin = if has("resuming") { Origin::OwnDisk } else { origin };
            let snapshot = has("restored").then_some(Snapshot::InPlace);
            members.insert(
                name.to_owned(),
                Member { role, loss, origin, snapshot, store_id: role.map(|_| 7), ..Member::default() },
            );
        }
        let disk = |(_, revision): (_, &str)| Disk {
            store_id: if has("recovered") {
                8
            } else if has("copy") || has("snapshot") {
                6
            } else {
                7
            },
            replaces: if has("recovered") { vec![7] } else { Vec::new() },
            revision: revision.parse().unwrap(),
            others: if has("names-d") { vec!["d".to_owned()] } else { Vec::new() },
            has_own_writes: has("ahead"),
            is_just_restored: has("snapshot"),
        };
        disks.extend(words.split_once('#').map(|told| (name.to_owned(), disk(told))));
        if has("deleted") && disks.contains_key(name) {
            all.insert(name.to_owned(), Node::DELETED);
        }
        pinned_before = pinned_before.or(has("pinned").then_some(name));
    }
    let (is_silent, uses_workers) = (nodes.contains("silent"), nodes.contains("useWorkers"));
    // Those that are asked report, and may name others.
    for _ in (0..2).filter(|_| pinned_before.is_none()) {
        members = with_other_disks(&members, &all, "asked");
        for (name, member) in members.iter_mut().filter(|(_, member)| member.loss.is_some() && member.disk.is_none()) {
            member.disk = disks.remove(name);
        }
    }
    look(&Plan {
        members: &members,
        nodes: &all,
        answering: &disks,
        ailing: &nodes.split(", ").filter(|it| it.contains("ailing")).map(|it| it[..1].to_owned()).collect(),
        limit,
        uses_workers,
        pinned_before,
        instance: "new",
        position: nodes.contains("reached-9").then_some(Position { store_id: 7, revision: 9 }),
        is_silent,
    })
}

/// Returns the members after one step: a new one with `+`, and a founder with `!`, or with `=` if it keeps the data. Then follow
/// the nodes that have the label before that step.
fn step(limit: usize, nodes: &str) -> (String, String) {
    let mark = |member: &Member| match member.origin {
        _ if member.instance != "new" => "",
        Origin::OtherMembers => "+",
        Origin::Nothing => "!",
        Origin::OwnDisk => "=",
    };
    with_plan(limit, nodes, |plan| {
        let next = match plan.restored() {
            Some(restored) => restored,
            None if plan.may_lack_majority() => plan.founder().unwrap_or(plan.members.clone()),
            None => plan.next(),
        };
        (
            next.iter().map(|(name, member)| format!("{name}{}", mark(member))).collect(),
            plan.labelled().into_iter().cloned().collect(),
        )
    })
}

fn check(cases: &[(usize, &str, &str)]) {
    for (limit, nodes, expected) in cases {
        assert_eq!(step(*limit, nodes).0, *expected, "at most {limit} on {nodes}");
    }
}

#[test]
fn one_member_founds_the_cluster_where_the_data_is() {
    check(&[
        (3, "a, b control, c control, d control", "b!"),
        (3, "a windows, b down, c cordoned, d", "d!"),
        (3, "a cordoned", "a!"),
        (3, "a windows", ""),
        (3, "a control, b labelled", "b="),
        (1, "a, b labelled windows", "b="),
        (1, "a, b labelled windows down", "a!"),
        (3, "a labelled windows #1, b labelled #1", "b="),
        (3, "a control labelled, b pinned down", "b="),
        (3, "a, b pinned cordoned", "b="),
        (3, "a, b labelled cordoned down", "b="),
        (1, "a labelled windows, b labelled joining", "a="),
        (3, "a founding, b, c", "a"),
        (3, "a founding down, b", "b!"),
    ]);
}

#[test]
fn it_grows_to_an_odd_number_on_the_control_plane() {
    check(&[
        (3, "a voter control, b control, c, d", "a"),
        (3, "a voter control, b control, c, d control, e control", "ab+d+"),
        (3, "a voter, b control cordoned, c, d", "a"),
        (3, "a voter, b, c windows, d", "ab+d+"),
        (5, "a voter, b, c, d", "ab+c+"),
        (5, "a voter, b voter, c voter, d, e, f", "abcd+e+"),
        (1, "a voter, b, c", "a"),
        (3, "a voter, b learner, c asked avoided, d", "ab"),
        (3, "a voter, b learner, c avoided, d", "abd+"),
        (3, "a voter, b learner, c asked avoided", "abc"),
        (3, "a voter control, b voter control, c", "ab"),
        (3, "a voter control, b voter control, c, d control", "abd+"),
    ]);
}

#[test]
fn a_member_is_removed_only_if_it_cannot_return() {
    check(&[
        (3, "a voter down, b voter down, c voter, d", "abc"),
        (3, "a voter cordoned, b voter, c voter, d", "abc"),
        (3, "a voter drained, b voter, c voter", "abc"),
        (3, "a voter drained, b voter, c voter, d", "bc"),
        (3, "a voter deleted, b voter, c voter", "bc"),
        (3, "a voter wiped, b voter, c voter", "bc"),
        (3, "a voter readdressed, b voter, c voter", "bc"),
        (5, "a voter, b voter, c voter, d learner down, e learner, f", "abce"),
        (3, "a voter down, b", "a"),
        (3, "a voter drained", "a"),
        (3, "a voter deleted", "a"),
    ]);
}

#[test]
fn without_a_majority_one_survivor_goes_on() {
    check(&[
        (3, "a voter deleted, b voter wiped, c voter, d", "c="),
        (3, "a voter deleted, b voter deleted, c voter, d", "c="),
        (3, "a voter deleted, b learner", "b="),
        (3, "a voter readdressed #1, b voter readdressed #1, c voter readdressed #1", "a="),
        (3, "a voter wiped, b voter wiped, c voter wiped", "a!"),
        (3, "a voter deleted, b, c control", "c!"),
    ]);
}

#[test]
fn other_values_move_one_member_at_a_time() {
    check(&[
        (1, "a voter, b voter control, c voter control", "bc"),
        (1, "a voter, b learner", "a"),
        (3, "a voter windows, b, c, d", "ab+c+"),
        (3, "a voter windows, b learner, c learner, d", "abc"),
        (3, "a voter windows, b voter windows, c voter, d", "ac"),
        (3, "a voter windows, b learner windows, c learner windows, d", "ab"),
        (3, "a voter windows, b voter windows, c voter windows, d", "abcd+"),
        (3, "a voter windows", "a"),
    ]);
}

#[test]
fn the_only_member_hands_its_data_over() {
    check(&[
        (3, "a voter windows, b, c", "ab+"),
        (1, "a voter windows, b, c control, d", "ac+"),
        (1, "a voter windows, b control down, c", "ac+"),
        (1, "a voter windows, b learner", "ab"),
        (1, "a voter windows, b voter", "b"),
        (1, "a voter windows, b learner windows, c", "a"),
        (1, "a voter windows silent, b", "b!"),
        (1, "a voter windows silent", "a"),
        (1, "a voter silent, b", "a"),
        (1, "a voter windows down silent, b learner", "b="),
        (1, "a voter windows silent, b learner down", "ab"),
        (1, "a voter windows drained, b", "ab+"),
        (3, "a voter control drained, b, c, d", "ab+"),
        (3, "a voter control drained, b learner, c, d", "ab"),
        (3, "a voter control cordoned, b voter, c, d", "b"),
        (3, "a voter control drained silent, b", "ab+"),
        (3, "a voter control drained down silent, b", "ab+"),
    ]);
}

#[test]
fn an_evicted_member_returns_only_if_the_store_needs_it() {
    for (nodes, labelled) in [
        ("a voter cordoned, b voter, c voter", "bc"),
        ("a voter cordoned, b voter drained, c voter", "ac"),
        ("a voter cordoned, b voter drained, c voter, d", "ac"),
        ("a voter drained, b voter drained, c voter drained, d", "bc"),
        ("a voter drained, b voter down, c voter, d", "abc"),
        ("a voter cordoned", "a"),
        ("a voter drained control, b", "a"),
        ("a voter drained control, b learner, c control", "ab"),
    ] {
        assert_eq!(step(3, nodes).1, labelled, "{nodes}");
    }
}

/// Regression: members were placed by the alphabet.
#[test]
fn members_spread_over_zones_and_avoid_taints() {
    check(&[
        (3, "a voter @1, b @1, c @1, d @2, e @2, f @3", "ad+f+"),
        (5, "a voter @1, b @1, c @1, d @1, e @2, f @2, g @3", "ab+e+f+g+"),
        (3, "a voter @1, b voter @2, c @1, d @2, e not-ready @3", "abe+"),
        (3, "a voter, b gpu, c gpu, d, e", "ad+e+"),
        (3, "a voter @1, b @1, c @1, d gpu @2", "ab+c+"),
        (3, "a voter, b gpu, c gpu", "ab+c+"),
        (3, "a voter evictable, b gpu, c gpu", "a"),
        (3, "a gpu, b", "b!"),
        (3, "a voter @1, b voter @1, c voter @2, d voter @3, e voter @3", "abcd"),
        (3, "a voter @1, b voter @1, c voter @2, d voter @3", "acd"),
    ]);
}

#[test]
fn workers_fill_up_the_control_plane_if_that_is_asked_for() {
    check(&[
        (3, "a voter control useWorkers, b, c", "ab+c+"),
        (3, "a voter control useWorkers, b, c, d control", "ab+d+"),
    ]);
    let said = |nodes| with_plan(3, nodes, |plan| plan.shortfall()).unwrap_or_default();
    assert!(said("a voter control, b, c").contains("1 of 3 members") && said("a voter control").contains("useWorkers"));
    assert!(said("a voter, b").contains("even number") && said("a voter, b").ends_with("add nodes"));
    assert_eq!([said("a voter, b, c"), said("a voter, b voter, c voter"), said("a founding, b, c")], ["", "", ""]);
}

#[test]
fn only_a_voter_without_a_replacement_asks_for_a_node() {
    let asks = |limit, nodes| with_plan(limit, nodes, |plan| plan.lacks_voter());
    assert!(asks(3, "a voter, b voter") && asks(5, "a voter, b voter, c voter, d voter"));
    for nodes in
        ["a voter", "a voter, b", "a voter, b voter, c", "a voter cordoned, b learner", "a voter, b voter, c voter"]
    {
        assert!(!asks(3, nodes), "{nodes}");
    }
    assert!(!asks(1, "a voter, b voter") && !asks(5, "a voter, b voter, c voter"));
}

/// Regression: a drain gave a revoked node a member, and with it the keys of root and of the authority.
#[test]
fn a_revoked_node_gets_no_member_and_loses_the_one_that_it_has() {
    check(&[
        (3, "a voter, b voter, c revoked, d", "abd+"),
        (3, "a voter, b voter, c revoked", "ab"),
        (1, "a voter revoked, b", "ab+"),
        (3, "a voter revoked, b voter, c voter", "bc"),
    ]);
}

/// Regression: an older disk that named a revoked node brought it the label, and so the keys.
#[test]
fn no_old_disk_label_or_record_brings_a_revoked_node_the_keys() {
    for (nodes, next, labelled) in [
        ("a voter readdressed names-d #5, b voter, c voter, d revoked", "bc", "abc"),
        ("a labelled #5, b labelled #5, d labelled revoked #9", "a=", "ab"),
        ("a, d labelled revoked", "a!", ""),
        ("a labelled #5, d voter revoked evicted", "a=", "a"),
        ("a voter, b voter, d voter revoked evicted", "ab", "ab"),
        // These still have the keys, and hand their data over.
        ("a, d voter revoked evicted labelled", "a+d", "d"),
        ("a, d pinned revoked", "d=", ""),
    ] {
        assert_eq!(step(3, nodes), (next.to_owned(), labelled.to_owned()), "{nodes}");
    }
    let loss = |nodes| with_plan(3, nodes, |plan| plan.loss_by(&plan.founder().unwrap()));
    assert!(loss("a, d labelled revoked").unwrap().contains("began empty, because it takes no data from a revoked"));
    assert!(loss("a voter readdressed names-d #5, d revoked").unwrap().ends_with("causeway-store on d"));
    assert_eq!(loss("a labelled #5, b labelled #5, d labelled revoked"), None);
}

#[test]
fn an_autoscaler_takes_a_node_without_a_cordon() {
    check(&[
        (3, "a voter karpenter.sh/disrupted evicted, b voter, c voter, d", "bc"),
        (3, "a voter, b voter, c karpenter.sh/disrupted, d", "abd+"),
        (1, "a voter karpenter.sh/disrupted, b", "ab+"),
    ]);
}

#[test]
fn a_restored_member_founds_the_cluster_anew() {
    check(&[(3, "a voter, b voter restored, c voter", "b="), (3, "a voter, b voter restored deleted, c voter", "ac")]);
    // Regression: the others called it for a store that its snapshot did not name, so it stopped, and counted as lost.
    let founder = with_plan(3, "a voter, b voter restored, c voter", |plan| plan.restored()).unwrap();
    assert_eq!(founder["b"].replaces, [7]);
}

/// Regression: after an uninstall, it lost against the later disks without a word.
#[test]
fn a_snapshot_on_a_disk_wins_when_the_store_is_founded() {
    let nodes = "a labelled #9, b labelled snapshot #2, c labelled #9";
    let (founder, loss) = with_plan(3, nodes, |plan| (plan.founder().unwrap(), plan.loss_by(&plan.founder().unwrap())));
    assert_eq!((&*founder["b"].replaces, loss), (&[7][..], None));
    check(&[(3, "a voter, b voter, c voter, d labelled snapshot #2", "abc")]);
}

/// Regression: when their pods were deleted, all counted as lost, and an empty store began on the free node.
#[test]
fn a_missing_pod_is_no_lost_disk() {
    check(&[
        (3, "a voter drained, b voter drained, c voter drained, d", "bc"),
        (3, "a voter drained, b voter wiped, c voter, d", "ac"),
        (3, "a voter drained, b voter wiped, c voter deleted, d", "a="),
    ]);
}

/// Regression: the first by name founded the store, although it had been off.
#[test]
fn the_disk_with_the_latest_writes_founds_the_cluster() {
    check(&[
        (3, "a voter #5, b voter readdressed #9, c voter readdressed #8", "b="),
        (3, "a voter readdressed #9, b voter readdressed #9, c voter #9", "c="),
        (3, "a labelled #5, b labelled #8, c labelled #9", "c="),
        (3, "a labelled #5, b labelled #9, c labelled down", "b="),
        (3, "a voter readdressed reached-9 #5, b voter readdressed #9, c voter down", "b="),
        (3, "a labelled #5, b labelled #9, c labelled silent", "b="),
        (3, "a voter wiped, b voter wiped, c voter wiped, d labelled #1", "d="),
        (3, "a voter #9, b voter readdressed recovered #4, c voter readdressed recovered #5", "c="),
        (3, "a voter recovered #4, b voter readdressed #9, c voter wiped", "a="),
        (3, "a voter wiped names-d #5, b, d", "ad"),
    ]);
    for nodes in [
        "a labelled #5, b labelled #9, c labelled",
        "a labelled #5, b labelled joining, c labelled down silent",
        "a voter readdressed #5, b voter deleted, c voter down",
        "a labelled #5, c labelled silent",
        "a voter wiped, b voter wiped, c voter down",
        // Regression: two old copies counted as a majority, and the only current disk was given up.
        "a voter readdressed copy #5, b voter readdressed copy #5, c voter down",
        "a voter readdressed reached-9 #5, b voter readdressed #8, c voter down",
    ] {
        assert_eq!(
            with_plan(3, nodes, |plan| plan.founder()),
            Err(founding::NoFounder::Unheard("c".to_owned())),
            "{nodes}"
        );
    }
}

#[test]
fn a_label_that_is_left_over_founds_nothing() {
    check(&[(3, "a voter, b labelled #9, c labelled #9", "a"), (3, "a founding, b labelled #9, c labelled #9", "a")]);
}

/// Regression: an empty store took its place within seconds.
#[test]
fn a_member_that_answers_without_its_node_hands_its_data_over() {
    check(&[(3, "a voter deleted #5, b", "ab+"), (3, "a voter deleted #5, b voter", "b")]);
}

/// Regression: one drain in a cordoned pool, or a typo in the selector, left a single member.
#[test]
fn no_voter_leaves_before_another_node_has_the_data() {
    check(&[
        (3, "b voter cordoned, c voter cordoned, d, e", "bcd+"),
        (3, "b voter cordoned, c voter cordoned", "bc"),
        (3, "a voter windows, b voter windows, c voter windows", "abc"),
    ]);
    assert!(with_plan(3, "a voter windows, b windows", |plan| plan.has_no_place()));
}

#[test]
fn a_founding_that_may_lose_writes_is_told() {
    let loss = |nodes| with_plan(3, nodes, |plan| plan.loss_by(&plan.founder().unwrap()));
    assert!(loss("a voter deleted, b").unwrap().contains("began empty"));
    assert!(loss("a voter readdressed copy #5").unwrap().contains("an older copy"));
    assert!(loss("a voter readdressed reached-9 #5").unwrap().contains("an older copy"));
    assert!(loss("a labelled #5, b asked wiped, c asked wiped").unwrap().contains("the disk of a"));
    assert!(loss("a asked wiped, b asked wiped").unwrap().contains("began empty"));
    assert!(loss("a resuming wiped, b").unwrap().contains("began empty"));
    assert!(loss("a voter #5, b voter deleted, c voter wiped").unwrap().contains("the disk of a"));
    assert!(loss("a voter deleted, b learner #5").unwrap().contains("the disk of b"));
    for harmless in [
        "a, b",
        "a voter readdressed #5",
        "a voter readdressed recovered #5",
        "a voter readdressed #5, b voter readdressed #6, c voter deleted",
    ] {
        assert_eq!(loss(harmless), None, "{harmless}");
    }
}

/// Regression: a cordon, or the taint that a cloud gives a stopped machine, emptied the store. The notice said that no disk was left.
#[test]
fn the_only_disk_is_given_up_only_for_the_values_and_with_a_warning() {
    check(&[
        (1, "a voter down gpu evictable silent, b", "a"),
        (1, "a voter down cordoned silent, b", "ab+"),
        (1, "a voter down windows silent, b", "b!"),
        (3, "a voter down cordoned silent, b voter down cordoned, c", "abc+"),
        (3, "a voter down cordoned silent, b voter #5, c", "b="),
        (3, "a voter down revoked silent, b voter down revoked, c voter #5", "c="),
        (3, "a voter down revoked, b voter down revoked, c voter #5", "ac"),
        (3, "a voter down revoked silent, b voter down, c voter #5", "bc"),
    ]);
    assert!(with_plan(1, "a voter down, b", |plan| plan.awaited()).unwrap().contains("waits for a"));
    assert!(with_plan(1, "a voter gpu NoExecute evictable, b", |plan| plan.awaited()).unwrap().contains("taint"));
    for waiting in ["a voter down cordoned, b", "a voter down cordoned, b learner"] {
        assert_eq!(with_plan(1, waiting, |plan| plan.coming_loss()), None, "{waiting}");
    }
    assert!(with_plan(1, "a voter down windows, b", |plan| plan.coming_loss()).unwrap().contains("member on a"));
    let loss = with_plan(1, "a voter down windows silent, b", |plan| plan.loss_by(&plan.founder().unwrap()));
    assert!(loss.unwrap().contains("the member on a did not hand its data over"));
}

/// Regression: it was replaced like any other, and nothing told of its writes.
#[test]
fn the_writes_of_a_member_that_was_ahead_are_not_lost_in_silence() {
    let loss = |nodes| with_plan(3, nodes, |plan| plan.loss_by(&plan.next()));
    assert!(loss("a voter #5, b voter #5, c voter wiped ahead #9").unwrap().contains("only c had"));
    assert_eq!(loss("a voter #5, b voter #5, c voter wiped #3"), None);
    let without_c = with_plan(3, "a voter, b voter, c voter", |plan| {
        let mut listed = plan.next();
        listed.remove("c");
        plan.loss_by(&listed)
    });
    assert!(without_c.unwrap().contains("no longer had its member on c"));
}

/// Regression: a member stayed on its worker after `store.useWorkers` was turned off.
#[test]
fn a_member_returns_to_the_control_plane_when_that_has_room() {
    check(&[
        (3, "a voter control, b voter control, c voter, d control", "ab"),
        (3, "a voter control, b voter control, c voter, d control useWorkers", "abc"),
        (3, "a voter control, b voter control, c voter, d control voter", "abd"),
        (3, "a voter control, b voter, c voter, d control", "abc"),
        (1, "a voter, b control", "ab+"),
        (1, "a voter down silent, b control", "a"),
    ]);
}

/// Regression: with fewer members the store kept the one that had lost its files, and then began empty.
#[test]
fn no_member_leaves_the_data_to_those_that_cannot_keep_it() {
    check(&[
        (1, "a voter ailing #5, b voter #5, c voter #5", "bc"),
        (1, "a voter, b voter #5, c voter #5", "bc"),
        (1, "a voter ailing #5, b voter ailing #5, c voter #5", "ac"),
        (1, "a voter ailing #5, b voter #5", "b"),
        (1, "a voter ailing #5, b voter windows #5", "ab"),
        (3, "a voter ailing #5, b voter windows #5, c voter #5", "abc"),
        (3, "a voter ailing #5, b voter windows #5, c voter #5, d voter #5", "acd"),
        (3, "a voter ailing #5, b voter cordoned #5", "ab"),
    ]);
    let (members, labelled) = step(3, "a voter ailing, b voter drained, c voter, d");
    assert_eq!([members, labelled], ["abc"; 2], "the pod of b must return");
}
