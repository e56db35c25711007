//! Who holds a host while namespaces edit their Ingresses.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

const NAMESPACES: [&str; 3] = ["a", "b", "c"];
const WILDCARD: &str = "*.x.test";
const HOSTS: [&str; 3] = ["www.x.test", "api.x.test", WILDCARD];

fn with_hosts(namespace: &str, name: &str, hosts: &[&str]) -> Value {
    let mut object = of(namespace, name, None);
    object["spec"]["rules"] = hosts.iter().map(|host| of(namespace, host, None)["spec"]["rules"][0].take()).collect();
    object
}

fn sharing(mut object: Value, with: &str) -> Value {
    object["metadata"]["annotations"]["causeway/share-hosts-with"] = with.into();
    object
}

/// A new operator makes each plan, so only what the object notes is remembered.
fn next(before: &gateway::Plan, objects: &[Value]) -> gateway::Plan {
    plan_after(new_operator(&Vec::from_iter(before.objects.iter().map(|it| &**it)), &[]), objects, &shared())
}

/// The namespaces whose rules for this very name apply.
fn servers(plan: &gateway::Plan, objects: &[Value], host: &str) -> BTreeSet<String> {
    let is_refused = |namespace: &str| {
        let mut problems = plan.problems.iter().filter(|it| *it.namespace == *namespace);
        problems.any(|it| it.message.starts_with(&format!("{host} belongs")))
    };
    naming(objects, host).into_iter().filter(|namespace| !is_refused(namespace)).collect()
}

fn naming(objects: &[Value], host: &str) -> BTreeSet<String> {
    let names = |object: &&Value| object["spec"]["rules"].as_array().unwrap().iter().any(|rule| rule["host"] == host);
    objects.iter().filter(names).map(|it| it["metadata"]["namespace"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn a_guest_keeps_its_host_when_the_owner_leaves_but_not_when_it_stops_sharing() {
    for owned in ["www.x.test", WILDCARD] {
        let [older, guest] = ["a", "c"].map(|namespace| of(namespace, "www.x.test", None));
        let owner = of("b", owned, None);
        let first = next(&gateway::Plan::default(), std::slice::from_ref(&owner));
        let made = next(&first, &[older.clone(), sharing(owner.clone(), "c"), guest.clone()]);
        assert_eq!(losers(&next(&made, &[older.clone(), guest.clone()])), ["a"], "after {owned}");
        assert_eq!(losers(&next(&made, &[older, owner, guest])), ["a", "c"], "beside {owned}");
    }
}

#[test]
fn a_refused_ingress_keeps_a_host_within_its_wildcard_closed() {
    let mut both = with_hosts("b", "both", &[WILDCARD, "www.x.test"]);
    let mut for_all = of("a", "all", None);
    for_all["spec"]["rules"][0]["host"].take();
    let first = next(&gateway::Plan::default(), &[for_all.clone(), both.clone()]);
    both["metadata"]["annotations"]["ingress.cilium.io/request-timeout"] = "soon".into();
    let made = plan_after(new_operator(&[&first.objects[0]], &[&both]), &[for_all], &shared());
    assert_eq!(answer(&made.objects[0], "www.x.test", "/a"), "404");
}

#[test]
fn a_browser_is_sent_away_from_a_wildcard_that_passes_tls_on() {
    let mut passing = at(of("b", WILDCARD, None), "Prefix", "/");
    passing["metadata"]["annotations"]["ingress.cilium.io/tls-passthrough"] = "enabled".into();
    let made = plan(&[of("a", "www.x.test", Some("www.x.test")), passing], &shared());
    let mut secure = Value::clone(&made.objects[0]);
    secure["spec"]["resources"].as_array_mut().unwrap().swap(1, 2);
    assert_eq!(answer(&secure, "api.x.test", "/"), "421");
}

/// Which Ingress gets which hosts, and with whom it shares them.
fn edit() -> impl Strategy<Value = ((&'static str, u8), Vec<&'static str>, Option<&'static str>)> {
    let namespace = || prop::sample::select(&NAMESPACES[..]);
    let hosts = prop::sample::subsequence(&HOSTS[..], 0..=2).prop_shuffle();
    ((namespace(), 0..2_u8), hosts, prop::option::weighted(0.2, namespace()))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, rng_seed: RngSeed::Fixed(42), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn no_edit_takes_a_host_from_a_namespace_that_serves_it(edits in prop::collection::vec(edit(), 1..10)) {
        let (mut by_name, mut before, mut made) = (BTreeMap::new(), Vec::<Value>::new(), gateway::Plan::default());
        for ((namespace, number), hosts, guest) in edits {
            let object = with_hosts(namespace, &format!("of-{number}"), &hosts);
            by_name.insert((namespace, number), guest.into_iter().fold(object, sharing));
            by_name.retain(|_, object| object["spec"]["rules"] != json!([]));
            let objects = Vec::from_iter(by_name.values().cloned());
            let after = next(&made, &objects);
            let was_shared = before.iter().any(|object| object["metadata"]["annotations"] != json!({}));
            for host in HOSTS {
                let (had, has) = (servers(&made, &before, host), servers(&after, &objects, host));
                let keepers = &had & &naming(&objects, host);
                let landlords = &had | &servers(&made, &before, WILDCARD);
                let heirs = &has | &servers(&after, &objects, WILDCARD);
                // A guest yields only to one that was served before.
                let has_yielded = was_shared && !heirs.is_disjoint(&landlords);
                prop_assert!(keepers.is_subset(&has) || has_yielded, "{host} has gone from {had:?} to {has:?}");
                prop_assert_eq!(&servers(&next(&after, &objects), &objects, host), &has, "the next plan differs");
            }
            (before, made) = (objects, after);
        }
    }
}
