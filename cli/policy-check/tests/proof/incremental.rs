//! After any sequence of changes, the rows of the policy core equal those of a core that was told only the result.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{Labels, NamedPort, NumericIdentity, Protocol, Rule};
use policy::{Core, HttpRules, Options, RowOp};
use statedb::Row;
use tables::{PolicyKey, PolicyMapRow, RuleKey};

use crate::agreement::seeds;
use crate::engine::Engine;
use crate::generate::{self, Dice};

/// Changes in one sequence.
const CHANGES: usize = 150;

/// Everything that a core was told and that still holds.
#[derive(Default)]
struct Inputs {
    rules: BTreeMap<RuleKey, Arc<Rule>>,
    identities: BTreeMap<NumericIdentity, Labels>,
    local: BTreeMap<NumericIdentity, Labels>,
    named_ports: BTreeMap<NumericIdentity, Vec<NamedPort>>,
}

/// What changes are drawn from: the inputs of two cases, which give the same names and numbers to different things.
#[derive(Default)]
struct Pool {
    rules: Vec<(RuleKey, Arc<Rule>)>,
    identities: Vec<(NumericIdentity, Labels)>,
    local: Vec<(NumericIdentity, Labels)>,
}

#[test]
fn incremental_equals_fresh() {
    let (mut comparisons, mut rows_seen) = (0, 0);
    for seed in seeds().step_by(4) {
        let (pool, options) = Pool::of([seed, seed + 1]);
        let (dice, mut core) = (&mut Dice::new(seed), Core::new(options.clone()));
        let (mut inputs, mut rows) = (Inputs::default(), BTreeMap::new());
        for step in 1..=CHANGES {
            change(dice, &pool, &mut core, &mut inputs);
            if dice.one_in(3) || step == CHANGES {
                apply(&mut rows, core.resolve());
                let fresh = inputs.rows(&options);
                let differing = fresh.keys().chain(rows.keys()).find(|key| rows.get(key) != fresh.get(key));
                if let Some(key) = differing {
                    panic!(
                        "seed {seed}, change {step}: {:?} incrementally, {:?} from nothing",
                        rows.get(key),
                        fresh.get(key)
                    );
                }
                (comparisons, rows_seen) = (comparisons + 1, rows_seen + rows.len());
            }
        }
    }
    println!("proof: {comparisons} comparisons with a fresh core, of {rows_seen} rows");
    assert!(rows_seen > 20 * comparisons);
}

fn change(dice: &mut Dice, pool: &Pool, core: &mut Core, inputs: &mut Inputs) {
    let (id, labels) = dice.pick(&pool.identities);
    match dice.between(1, 20) {
        1..=5 => {
            let (key, rule) = dice.pick(&pool.rules);
            let rule = (!dice.one_in(4)).then_some(rule);
            set(&mut inputs.rules, key.clone(), rule.clone());
            core.handle_rule(key, rule);
        }
        6..=12 => {
            inputs.identities.insert(id, labels.clone());
            core.handle_identity(id, labels);
        }
        13 => core.handle_identity_gone(id),
        // An identity keeps its rows from when it is gone until it is unused.
        14 => {
            for id in core.leaving() {
                inputs.identities.remove(&id);
                core.handle_unused(id);
            }
        }
        15..=18 => {
            let (id, labels) = dice.pick(&pool.local);
            let labels = (!dice.one_in(4)).then_some(labels);
            set(&mut inputs.local, id, labels.clone());
            core.handle_local(id, labels);
        }
        _ => {
            let port =
                |dice: &mut Dice| NamedPort { name: "http".into(), port: dice.pick(&[80, 8080]), proto: Protocol::Tcp };
            let (id, ports) =
                (dice.pick(&pool.local).0, if dice.one_in(4) { Vec::new() } else { dice.several(2, port) });
            inputs.named_ports.insert(id, ports.clone());
            core.handle_named_ports(id, ports);
        }
    }
}

fn set<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: Option<V>) {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}

fn apply(rows: &mut BTreeMap<PolicyKey, PolicyMapRow>, ops: Vec<RowOp>) {
    for op in ops {
        match op {
            RowOp::Upsert(row) => set(rows, row.key, Some(row)),
            RowOp::Delete(key) => assert!(rows.remove(&key).is_some(), "{key:?} is deleted and was not there"),
        }
    }
}

impl Inputs {
    fn rows(&self, options: &Options) -> BTreeMap<PolicyKey, PolicyMapRow> {
        let (mut core, mut rows) = (Core::new(options.clone()), BTreeMap::new());
        self.named_ports.iter().for_each(|(id, ports)| core.handle_named_ports(*id, ports.clone()));
        self.identities.iter().for_each(|(id, labels)| core.handle_identity(*id, labels.clone()));
        self.rules.iter().for_each(|(key, rule)| core.handle_rule(key.clone(), Some(Arc::clone(rule))));
        self.local.iter().for_each(|(id, labels)| core.handle_local(*id, Some(labels.clone())));
        apply(&mut rows, core.resolve());
        rows
    }
}

impl Pool {
    fn of(seeds: [u64; 2]) -> (Self, Options) {
        let mut pool = Self::default();
        let [options, _] = seeds.map(|seed| {
            let case = generate::case(seed, 0);
            let mut engine = Engine::new(&case, HttpRules::Closed);
            // The pods of the second case are like those of earlier versions, whose labels do not tell their ports.
            let kept = |labels: &Labels| {
                labels.iter().filter(|label| seed == seeds[0] || label.source() != "gen").cloned().collect()
            };
            pool.local.extend(engine.local.values().map(|party| (party.identity, kept(&party.labels))));
            let agent = engine.agent();
            pool.identities.extend(agent.identities.iter().map(|(id, labels)| (*id, kept(labels))));
            pool.rules.extend(agent.rules.iter().map(|row| (row.key(), Arc::clone(&row.rule))));
            agent.options.clone()
        });
        (pool, options)
    }
}
