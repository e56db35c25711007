use super::*;
use crate::{Text, read};

const POD: &str = "apiVersion: v1\nkind: Pod\nmetadata: {name: cart, namespace: shop}\n";
const POLICY: &str = "apiVersion: cilium.io/v2\nkind: CiliumNetworkPolicy\nmetadata: {name: p, namespace: shop}\n";
const CLOSED: &str = "spec: {endpointSelector: {}, ingress: [{}]}\n";

struct Bench {
    files: Files,
    /// What is in force.
    objects: BTreeMap<ObjectKey, Arc<Object>>,
    /// What a process before us kept.
    earlier: Vec<Document>,
}

fn documents(text: &str) -> Reading {
    read(&"f.yaml".into(), &Text { text: text.to_owned(), is_whole: true })
}

impl Bench {
    fn new() -> Self {
        Self { files: Files::new(ParseOptions::test()), objects: BTreeMap::new(), earlier: Vec::new() }
    }

    fn put(&mut self, name: &str, text: &str) {
        let (name, earlier) = (name.into(), std::mem::take(&mut self.earlier));
        let outcome = self.files.handle(&name, Ok(&documents(text)), || earlier);
        self.note(outcome);
    }

    fn remove(&mut self, name: &str) {
        let outcome = self.files.remove(&name.into());
        self.note(outcome);
    }

    fn note(&mut self, outcome: Outcome) {
        for event in outcome.events {
            match event {
                ObjectEvent::Upsert(key, object) => drop(self.objects.insert(key, object)),
                ObjectEvent::Delete(key) => drop(self.objects.remove(&key)),
                ObjectEvent::Synced => {}
            }
        }
    }

    #[track_caller]
    fn check(&self, names: &str, alarms: &[&str]) {
        let found = self.objects.keys().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        let said: Vec<String> = self
            .files
            .names()
            .flat_map(|name| self.files.findings(name).into_iter().map(move |finding| finding.alarm(name)))
            .map(|alarm| format!("{}: {}", alarm.name, alarm.message))
            .collect();
        assert_eq!(found, names, "{said:?}");
        assert_eq!(said.len(), alarms.len(), "{said:#?}");
        for (said, part) in said.iter().zip(alarms) {
            assert!(said.contains(part), "{said}\nhas no {part}");
        }
    }
}

#[test]
fn a_broken_file_keeps_its_objects_and_a_removed_one_takes_them_along() {
    let mut bench = Bench::new();
    bench.put("a.yaml", POD);
    bench.check("Pod shop/cart", &[]);
    bench.put("a.yaml", "a: [");
    bench.check("Pod shop/cart", &["k8s/a.yaml:1: not YAML"]);
    bench.put("a.yaml", "\n---\n");
    bench.check(
        "Pod shop/cart",
        &["k8s/a.yaml: the file is empty: remove it if its objects shall go; its last valid object"],
    );
    bench.remove("a.yaml");
    bench.check("", &[]);
    bench.put("a.yaml", POD);
    bench.put("a.yaml", "# off for now\n");
    bench.check("", &[]);
}

#[test]
fn an_invalid_edit_of_an_object_keeps_the_old_one_and_takes_the_rest() {
    let mut bench = Bench::new();
    bench.put("p.yaml", &format!("{POLICY}{CLOSED}"));
    let before = bench.objects.clone();
    bench.put("p.yaml", &format!("{POLICY}spec: {{endpointSelector: {{}}, ingres: []}}\n---\n{POD}"));
    bench.check(
        "CiliumNetworkPolicy shop/p, Pod shop/cart",
        &["k8s/p.yaml:4: CiliumNetworkPolicy shop/p: spec.ingres: "],
    );
    assert!(before.iter().all(|(key, object)| bench.objects[key] == *object));
    // A missing colon in one document costs the others nothing, and takes nothing away.
    bench.put("p.yaml", &format!("{POLICY}spec\n---\n{POD}"));
    bench.check(
        "CiliumNetworkPolicy shop/p, Pod shop/cart",
        &["p.yaml:4: a colon is missing after \"spec\"; its last valid object"],
    );
}

#[test]
fn what_was_valid_outlives_the_process() {
    let mut bench = Bench::new();
    bench.earlier = documents(&format!("{POLICY}{CLOSED}")).documents;
    bench.put("p.yaml", &format!("{POLICY}spec: {{}}\n"));
    bench.check(
        "CiliumNetworkPolicy shop/p",
        &["endpointSelector is required; {} selects every pod of the namespace; its last valid"],
    );
    bench.earlier = documents(POD).documents;
    bench.put("never.yaml", &format!("{POLICY}{CLOSED}"));
    bench.check("CiliumNetworkPolicy shop/p", &["never.yaml: CiliumNetworkPolicy shop/p: p.yaml has it", "p.yaml:4"]);
}

#[test]
fn of_two_files_with_one_object_the_last_by_name_counts() {
    let mut bench = Bench::new();
    bench.put("web-policy.yaml", &format!("{POLICY}{CLOSED}"));
    let edited = bench.objects.clone();
    bench.put("web-policy-old.yaml", &format!("{POLICY}spec: {{endpointSelector: {{}}, egress: [{{}}]}}\n"));
    bench.check(
        "CiliumNetworkPolicy shop/p",
        &["k8s/web-policy-old.yaml: CiliumNetworkPolicy shop/p: web-policy.yaml has it too"],
    );
    assert_eq!(bench.objects, edited);
    bench.remove("web-policy.yaml");
    bench.check("CiliumNetworkPolicy shop/p", &[]);
    assert_ne!(bench.objects, edited, "the copy is what is left");
}

/// Regression: an upgrade replaced a policy that had been tightened under 0.2.0, and the status said OK.
#[test]
fn a_policy_that_loses_to_another_applied_one_degrades() {
    let mut bench = Bench::new();
    bench.put("applied:p", &format!("{POLICY}{CLOSED}"));
    let mut degrades = |spec: &str| {
        bench.put("p.yaml", &format!("# mine\n{POLICY}{spec}"));
        let [finding] = &bench.files.findings(&"p.yaml".into())[..] else { panic!("not one finding") };
        finding.alarm("p.yaml").degrades
    };
    assert!(!degrades(CLOSED));
    assert!(degrades("spec: {endpointSelector: {}, ingress: [{}], egress: [{}]}\n"));
}

#[test]
fn an_object_that_stands_twice_in_a_file_is_the_last() {
    let mut bench = Bench::new();
    bench.put("a.yaml", &format!("{POD}---\n{POD}"));
    bench.check("Pod shop/cart", &["k8s/a.yaml:5: Pod shop/cart: it stands in this file before"]);
}

#[test]
fn nothing_but_our_business_is_said() {
    let mut bench = Bench::new();
    let text = "apiVersion: v1\nkind: Secret\nmetadata: {name: a}\n---\napiVersion: v1\nkind: Pod\n---\nreplicas: 1\n";
    bench.put("a.yaml", text);
    bench.check("", &["k8s/a.yaml:5: metadata.name: required", "k8s/a.yaml:8: not a Kubernetes object"]);
}

#[test]
fn an_object_that_is_read_again_is_held_once() {
    let mut bench = Bench::new();
    bench.put("f.yaml", POD);
    let (key, first) = bench.objects.pop_first().unwrap();
    bench.put("f.yaml", &format!("{POD}---\n{POLICY}{CLOSED}"));
    assert!(Arc::ptr_eq(&first, &bench.objects[&key]));
}
