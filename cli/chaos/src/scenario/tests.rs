use proptest::prelude::*;

use super::file::parse;

#[test]
fn the_example_of_the_manual_is_read() {
    let page = include_str!("../../../../docs/chaos.md");
    let text = page.split("```yaml\n").nth(1).unwrap().split("```").next().unwrap();
    let scenario = parse("example", text).unwrap();
    assert_eq!(scenario.seed, Some(7));
    assert_eq!(
        scenario.steps.describe(),
        "(pause the operator for 30s, and meanwhile (wait 5s, then kill an agent)), then \
         (cut off a member of the store for 10s, then cut off a member of the store for 10s)"
    );
}

#[test]
fn a_wrong_file_is_refused_with_the_place_and_the_rule() {
    for (text, part) in [
        ("steps: []", "steps is empty"),
        ("steps: [{wait: 1s}]", "breaks nothing"),
        ("steps:\n- kill: agent\n- kil: agent", "line 3"),
        ("steps: [{kill: kubelet}]", "store-member"),
        ("steps: [{kill: agent}, {kill: agent, wait: 1s}]", "steps, item 2: a step has exactly one of"),
        ("steps: [{together: [{cut: agent}]}]", "together, item 1: cut takes store-member"),
        ("steps:\n- kill: agent\n  node:\n", "a value is empty"),
        ("steps: [{kill: link}]", "kill takes agent"),
        ("steps: [{wipe: agent}]", "wipe takes store"),
        ("steps: [{kill: agent, for: 5s}]", "takes no time"),
        ("steps: [{pause: agent, for: 20}]", "with a unit"),
        ("steps: [{pause: agent, for: 11m}]", "at most 10m"),
        ("steps: [{pause: store, node: a}]", "node chooses"),
        ("steps: [{cut: link, cluster: a}]", "of both clusters"),
        ("steps: [{steps: [{kill: agent}], node: a}]", "belong to a step with"),
        ("steps: [{kill: agent, repeat: 0}]", "at least 1"),
        ("steps: [{repeat: 999999999999, steps: [{kill: agent, repeat: 999999999999}]}]", "more than 1000 steps"),
        ("steps: [{pause: agent, for: 10m, repeat: 3}]", "split it"),
    ] {
        let error = format!("{:#}", parse("file", text).unwrap_err());
        assert!(error.contains(part), "{text}: {error}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(44), ..ProptestConfig::default() })]

    #[test]
    fn what_is_accepted_is_possible_and_within_the_limits(
        text in "steps: \\[(\\{(repeat: [0-9]{1,4}, )?((kill|pause|cut|wipe): (agent|store|link)|wait: [0-9]{1,3}s|together: \\[\\{cut: store\\}\\])(, for: [0-9]{1,3}[sm])?\\}, ){0,3}\\]"
    ) {
        if let Ok(scenario) = parse("file", &text) {
            let faults = scenario.steps.faults();
            prop_assert!((1..=1000).contains(&faults.len()));
            for fault in faults {
                prop_assert!(fault.action.instead_of(fault.target).is_none());
                prop_assert!(fault.time <= crate::fault::MAX_TIME && fault.time.is_zero() != fault.action.lasts());
            }
        }
    }
}
