//! The mistakes: each is one edit of the sources, of a kind that a person could make.

/// Tests of `cli/policy-check/tests/proof/`.
const ENGINE: &str = "the_engine_agrees_with_brute_force";
const KERNEL: &str = "the_kernel_agrees_with_brute_force";
const NAMES: &str = "names_that_may_be_asked_for_agree_with_brute_force";
const INCREMENTAL: &str = "incremental_equals_fresh";

pub(super) struct Mutant {
    pub(super) name: &'static str,
    pub(super) file: &'static str,
    /// Text that the file has exactly once.
    pub(super) right: &'static str,
    pub(super) wrong: &'static str,
    /// The test that must fail.
    pub(super) caught_by: &'static str,
}

/// Those in crates that many others use come last, because they take longest to build.
pub(super) const MUTANTS: [Mutant; 12] = [
    Mutant {
        name: "allow-beats-deny-on-the-same-port",
        file: "network/policy/src/rows.rs",
        right: "term.verdict).max()",
        wrong: "term.verdict).min()",
        caught_by: ENGINE,
    },
    Mutant {
        name: "narrow-allow-hides-wide-deny",
        file: "network/policy/src/rows.rs",
        right: "*wider <= verdict",
        wrong: "*wider <= verdict || port.is_exact()",
        caught_by: ENGINE,
    },
    Mutant {
        name: "named-port-of-the-sender",
        file: "network/policy/src/resolved_rules.rs",
        right: "Direction::Egress if port.is_named()",
        wrong: "Direction::Ingress if port.is_named()",
        caught_by: ENGINE,
    },
    Mutant {
        name: "http-rule-opens-its-port",
        file: "network/policy/src/resolved_rules.rs",
        right: "options.http == HttpRules::Closed =>",
        wrong: "options.http == HttpRules::Closed && !is_closed =>",
        caught_by: ENGINE,
    },
    Mutant {
        name: "dns-rule-refuses-without-default-deny",
        file: "network/policy/src/resolved_rules.rs",
        right: "Some(Requests::Dns(names)) if is_closed",
        wrong: "Some(Requests::Dns(names)) if is_closed || !names.is_empty()",
        caught_by: NAMES,
    },
    Mutant {
        name: "rows-stay-when-labels-change",
        file: "network/policy/src/core.rs",
        right: "before.iter().chain(self.cache.selected_by(remote))",
        wrong: "before.iter().take(0).chain(self.cache.selected_by(remote))",
        caught_by: INCREMENTAL,
    },
    Mutant {
        name: "reused-selector-keeps-its-members",
        file: "network/policy/src/selector_cache.rs",
        right: "known.selected_by.remove(at);",
        wrong: "let _ = known.selected_by.get(at);",
        caught_by: INCREMENTAL,
    },
    Mutant {
        name: "port-in-the-wrong-byte-order",
        file: "network/datapath/src/plan/policy.rs",
        right: "key.port.first().to_be()",
        wrong: "key.port.first()",
        caught_by: KERNEL,
    },
    Mutant {
        name: "resolved-address-leaves-its-cidr",
        file: "identity-allocator/src/local/core.rs",
        right: "prefix.widening().find(",
        wrong: "prefix.widening().take(1).find(",
        caught_by: ENGINE,
    },
    Mutant {
        name: "peers-of-every-namespace",
        file: "state/k8s/src/objects/policy/selector.rs",
        right: "namespace => requirements.push(Requirement::is(key, namespace))",
        wrong: "_ => requirements.push(Requirement::exists(key))",
        caught_by: ENGINE,
    },
    Mutant {
        name: "except-spares-only-itself",
        file: "state/model/src/cidr.rs",
        right: "prefix.is_within(&self.except)",
        wrong: "self.except.contains(&prefix)",
        caught_by: ENGINE,
    },
    Mutant {
        name: "range-without-its-last-port",
        file: "state/model/src/port_rule.rs",
        right: "of_range(*proto, *first, *last)",
        wrong: "of_range(*proto, *first, *last - u16::from(first < last && *last < u16::MAX))",
        caught_by: ENGINE,
    },
];
