//! Holds each evaluator against the brute-force one, on the same cases.

use std::collections::BTreeMap;
use std::fmt::Write;

use policy::HttpRules;

use crate::brute::Brute;
use crate::case::{Case, Sides, Verdict, text};
use crate::cilium::Cilium;
use crate::differences::{Dialect, Difference, Redirects};
use crate::engine::Engine;
use crate::forms::Forms;
use crate::{generate, kernel};

const CASES: u64 = 320;
const FLOWS: usize = 320;

/// The same ones in every ordinary run. `CAUSEWAY_PROOF_SEED` moves them; a long run has ten times as many.
pub(crate) fn seeds() -> std::ops::Range<u64> {
    let first = std::env::var("CAUSEWAY_PROOF_SEED").map_or(0, |seed| seed.parse().unwrap());
    // --long: 3,200 cases of the proof instead of 320.
    first..first + if std::env::var_os("CAUSEWAY_TEST_LONG").is_some() { 10 * CASES } else { CASES }
}

fn cases() -> impl Iterator<Item = (u64, Case)> {
    seeds().map(|seed| (seed, generate::case(seed, FLOWS)))
}

#[test]
fn cilium_agrees_with_brute_force() {
    let Some(mut cilium) = Cilium::start("cilium_agrees_with_brute_force") else { return };
    let (mut differing, mut reasons) = (0, BTreeMap::new());
    for (seed, case) in cases() {
        let verdicts = check(seed, &case, Dialect::cilium(), "Cilium", |case| {
            let answer = cilium.judge(case);
            assert_eq!(answer.refused, case.invalid, "seed {seed}: the positions of the objects that Cilium refuses");
            answer.verdicts
        });
        let brute = Brute::new(&case);
        for (flow, theirs) in case.flows.iter().zip(verdicts) {
            if brute.verdicts(*flow, Dialect::OURS) != theirs {
                differing += 1;
                let matters =
                    |difference: &Difference| brute.verdicts(*flow, Dialect::cilium().without(*difference)) != theirs;
                Difference::all().filter(matters).for_each(|difference| *reasons.entry(difference).or_insert(0) += 1);
            }
        }
    }
    println!("proof: of {} flows Cilium judges {differing} otherwise, as listed: {reasons:?}", seeds().count() * FLOWS);
}

#[test]
fn the_engine_agrees_with_brute_force() {
    for (seed, case) in cases() {
        // What agents do with HTTP rules, and what `causeway policy test` does.
        let modes =
            [(HttpRules::Closed, Dialect::OURS), (HttpRules::Proxied, Dialect::OURS.with(Difference::HttpIsProxied))];
        for (http, dialect) in modes.into_iter().take(if case.mentions(r#""http":"#) { 2 } else { 1 }) {
            check(seed, &case, dialect, "the rows", |case| Engine::new(case, http).by_rows());
        }
        assert_eq!(Engine::refused(&case), case.invalid, "seed {seed}: the positions of the objects that we refuse");
    }
}

#[test]
fn explanations_agree_with_brute_force() {
    for (seed, case) in cases() {
        let (http, dialect) = match seed % 2 {
            0 => (HttpRules::Closed, Dialect::OURS),
            _ => (HttpRules::Proxied, Dialect::OURS.with(Difference::HttpIsProxied)),
        };
        check(seed, &case, dialect.seeing(Redirects::None), "World::judge", |case| {
            Engine::new(case, http).by_explanations()
        });
    }
}

#[test]
fn the_kernel_agrees_with_brute_force() {
    kernel::on_node("the_kernel_agrees_with_brute_force", |node| {
        for (seed, case) in cases() {
            check(seed, &case, Dialect::OURS.seeing(Redirects::UnlessTheNodeDrops), "the kernel", |case| {
                node.judge(case)
            });
        }
    });
}

/// Cilium is not asked: its answer lies in its proxy, not in its policy packages.
#[test]
fn names_that_may_be_asked_for_agree_with_brute_force() {
    let mut seen = [0, 0];
    for (seed, case) in cases().filter(|(_, case)| case.mentions(r#""dns":"#)) {
        let brute = Brute::new(&case);
        let redirected = case.flows.iter().filter(|flow| brute.verdicts(**flow, Dialect::OURS)[0] == Verdict::Dns);
        let queries: Vec<_> = redirected.flat_map(|flow| case.names.keys().map(|name| (*flow, *name))).collect();
        for (got, (flow, name)) in Engine::new(&case, HttpRules::Closed).queries(&queries).into_iter().zip(queries) {
            let wanted = brute.may_ask(flow, name);
            assert_eq!(got, [wanted; 2], "seed {seed}: {flow}: {name} by the rows and by World::judge");
            seen[usize::from(wanted)] += 1;
        }
    }
    println!("proof: {} queries refused, {} passed", seen[0], seen[1]);
    assert!(seen.iter().all(|count| *count >= 500));
}

/// Agreement says little about a form that decides nothing, or where everything is allowed.
#[test]
fn every_form_decides_verdicts_and_they_are_mixed() {
    let (mut forms, mut verdicts, mut flows) = (Forms::default(), BTreeMap::new(), 0);
    for (_, case) in cases() {
        let brute = Brute::new(&case);
        let mut decided = vec![0; brute.elements.len()];
        for side in case.flows.iter().flat_map(|flow| brute.judge(*flow, Dialect::OURS.with(Difference::HttpIsProxied)))
        {
            *verdicts.entry((side.verdict, !side.by.is_empty())).or_insert(0) += 1;
            if let [only] = side.by[..] {
                decided[only] += 1;
            }
        }
        brute.elements.iter().zip(decided).for_each(|(element, count)| forms.count(&case, element, count));
        flows += case.flows.len();
    }
    let forms = forms.rarest_first();
    println!(
        "proof: {flows} flows; verdicts, and whether a rule gave them: {verdicts:?}; rarest forms: {:?}",
        &forms[..5]
    );
    assert!(flows >= 100_000 && seeds().count() >= 300.max(2 * generate::FAULTS));
    assert!(forms[0].0 > 0, "forms that never decide alone: {forms:?}");
    let least = [(Verdict::Allowed, true, 5000), (Verdict::Denied, true, 2500), (Verdict::Dns, true, 250)];
    for (verdict, by_rule, least) in least.into_iter().chain([(Verdict::Closed, false, 25_000)]) {
        assert!(verdicts[&(verdict, by_rule)] >= least, "too few {verdict:?}: {verdicts:?}");
    }
}

/// Demands that an evaluator gives the verdicts of brute force, and returns them. A failure shows one flow, and only the
/// policies that it needs.
fn check(
    seed: u64,
    case: &Case,
    dialect: Dialect,
    name: &str,
    mut judge: impl FnMut(&Case) -> Vec<Sides>,
) -> Vec<Sides> {
    let mut first_difference = |case: &Case| {
        let (brute, verdicts) = (Brute::new(case), judge(case));
        assert_eq!(verdicts.len(), case.flows.len());
        let both = case.flows.iter().zip(&verdicts).map(|(flow, got)| (*flow, *got, brute.verdicts(*flow, dialect)));
        both.into_iter().find(|(_, got, wanted)| got != wanted).map_or(Ok(verdicts), Err)
    };
    let mut found = match first_difference(case) {
        Ok(verdicts) => return verdicts,
        Err(found) => found,
    };
    let mut small = Case { flows: vec![found.0], ..case.clone() };
    for position in (0..case.objects.len()).rev().filter(|at| text(&case.objects[*at]["kind"]).ends_with("Policy")) {
        let mut smaller = small.clone();
        smaller.objects.remove(position);
        smaller.invalid =
            small.invalid.iter().filter(|at| **at != position).map(|at| at - usize::from(*at > position)).collect();
        if let Err(still) = first_difference(&smaller) {
            (small, found) = (smaller, still);
        }
    }
    let (flow, got, wanted) = found;
    let mut report = format!("seed {seed}: {flow}: {got:?} by {name}, {wanted:?} by brute force\n");
    let Case { default_local_cluster, enable_policy, allow_localhost, names, .. } = &small;
    writeln!(
        report,
        "local cluster {default_local_cluster}, enable {enable_policy}, localhost {allow_localhost}, {names:?}"
    )
    .unwrap();
    small.objects.iter().rev().for_each(|object| writeln!(report, "{object}").unwrap());
    panic!("{report}");
}
