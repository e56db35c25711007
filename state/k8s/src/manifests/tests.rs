use std::fs;
use std::time::Duration;

use statedb::{Reader, table};
use tables::{Pod, PolicyRule};

use super::*;

fn tables() -> (Tables, Reader<Pod>, Reader<PolicyRule>) {
    let ((pods, pod_reader), (rules, rule_reader)) = (table(), table());
    let tables = Tables {
        nodes: table().0,
        ip_pools: table().0,
        traffic_objects: table().0,
        routing_objects: table().0,
        pods,
        namespaces: table().0,
        services: table().0,
        backends: table().0,
        rules,
        refused_policies: table().0,
        verdicts: None,
        mesh_objects: table().0,
        alarms: table().0,
    };
    (tables, pod_reader, rule_reader)
}

const POD: &str = "apiVersion: v1\nkind: Pod\nmetadata: {name: cart, namespace: shop}\n";

#[tokio::test]
async fn a_directory_is_followed_live_with_its_folders() {
    let folder = tempfile::tempdir().unwrap();
    let manifests = folder.path().join("m");
    fs::create_dir(&manifests).unwrap();
    let (tables, reader, _) = tables();
    let alarms = tables.alarms.reader();
    let source = Manifests { directory: Some(manifests.clone()), copies: None };
    let run = crate::run(tables, source.into(), None, ParseOptions::test());
    let story = async {
        reader.wait_for(statedb::Snapshot::is_initialised).await;
        fs::create_dir(manifests.join("shop")).unwrap();
        fs::write(manifests.join("shop/a.yaml"), POD).unwrap();
        reader.wait_for(|pods| pods.len() == 1).await;
        fs::write(manifests.join("b.yaml"), "kind: [").unwrap();
        alarms.wait_for(|alarms| alarms.len() == 1).await;
        let alarm = alarms.snapshot().iter().next().cloned().unwrap();
        assert!(alarm.name.starts_with("k8s/b.yaml:"), "{alarm:?}");
        assert!(!alarm.message.contains("b.yaml"), "the status shows both: {alarm:?}");
        assert_eq!(reader.snapshot().len(), 1);
        fs::remove_file(manifests.join("b.yaml")).unwrap();
        alarms.wait_for(statedb::Snapshot::is_empty).await;
        fs::remove_dir_all(manifests.join("shop")).unwrap();
        reader.wait_for(statedb::Snapshot::is_empty).await;
    };
    tokio::select! {
        () = run => panic!("the driver never ends"),
        done = tokio::time::timeout(Duration::from_secs(30), story) => done.expect("events arrive"),
    }
}

#[test]
fn a_policy_that_breaks_while_nobody_looks_stays_in_force() {
    let folder = tempfile::tempdir().unwrap();
    let (manifests, copies) = (folder.path().join("m"), folder.path().join("copies"));
    fs::create_dir(&manifests).unwrap();
    let policy = "apiVersion: cilium.io/v2\nkind: CiliumNetworkPolicy\nmetadata: {name: p, namespace: shop}\n";
    let rules_after = |text: Option<&str>| {
        match text {
            Some(text) => fs::write(manifests.join("p.yaml"), text).unwrap(),
            None => fs::remove_file(manifests.join("p.yaml")).unwrap(),
        }
        let (tables, _, rules) = tables();
        let mut follower = Follower::new(manifests.clone(), Some(&copies), ParseOptions::test(), tables);
        assert!(follower.look(&Changed::Anything));
        rules.snapshot().len()
    };
    assert_eq!(rules_after(Some(&format!("{policy}spec: {{endpointSelector: {{}}, ingress: [{{}}]}}"))), 1);
    assert_eq!(rules_after(Some(&format!("{policy}spec\n"))), 1, "a colon is missing");
    assert_eq!(rules_after(Some(&format!("{policy}spec: {{}}\n"))), 1, "a field is missing");
    assert_eq!(rules_after(Some("")), 1, "the disk was full");
    assert_eq!(rules_after(None), 0, "somebody removed it");
    assert_eq!(rules_after(Some(&format!("{policy}spec: {{}}\n"))), 0, "the copy went with the file");
}

/// In a dump of Kubernetes the derived Service is there, with its address.
#[test]
fn a_derived_service_that_was_written_counts_for_as_long_as_it_is_there() {
    let folder = tempfile::tempdir().unwrap();
    let (tables, ..) = tables();
    let services = tables.services.reader();
    let mut follower = Follower::new(folder.path().to_owned(), None, ParseOptions::test(), tables);
    let path = |name: &str| folder.path().join(name);
    let import = |port: u16| {
        format!(
            "apiVersion: multicluster.x-k8s.io/v1beta1\nkind: ServiceImport\nmetadata: {{name: cart, namespace: shop}}\n\
             spec: {{ips: [10.97.0.1], ports: [{{port: {port}}}]}}\n"
        )
    };
    let written = "apiVersion: v1\nkind: Service\nmetadata: {name: derived-bsqa4s8pq5, namespace: shop}\n\
                   spec: {clusterIP: 10.96.0.9, ports: [{port: 80}]}\n";
    let mut check = |ips: &[&str]| {
        assert!(follower.look(&Changed::Anything));
        let rows = services.snapshot();
        let now: Vec<String> = rows.iter().map(|row| row.service.cluster_ips[0].to_string()).collect();
        assert_eq!(now, ips);
    };
    fs::write(path("import.yaml"), import(80)).unwrap();
    check(&["10.97.0.1"]);
    fs::write(path("written.yaml"), written).unwrap();
    check(&["10.96.0.9"]);
    fs::write(path("import.yaml"), import(81)).unwrap();
    check(&["10.96.0.9"]);
    fs::remove_file(path("written.yaml")).unwrap();
    check(&["10.97.0.1"]);
    fs::remove_file(path("import.yaml")).unwrap();
    check(&[]);
}

#[tokio::test(start_paused = true)]
async fn without_the_store_a_start_waits_as_long_as_its_copy_is_in_doubt() {
    let marks_and_seconds = [(Some("applied.current"), Some(0)), (None, Some(10)), (Some("applied.behind"), None)];
    for (mark, expected) in marks_and_seconds {
        let folder = tempfile::tempdir().unwrap();
        if let Some(mark) = mark {
            fs::write(folder.path().join(mark), "").unwrap();
        }
        let (writer, rows) = table();
        let _never_listed = writer.announce(tables::KVSTORE);
        let applied = Applied { rows, kept: table().0, copy: Some(folder.path().join("applied.json")), waits: false };
        let (sender, completed) = tokio::sync::oneshot::channel();
        let complete = move || sender.send(()).unwrap();
        let run = follow(tables().0, Manifests::default(), Some(applied), ParseOptions::test(), complete);

        let start = runtime::now();
        let waited = tokio::select! {
            () = run => panic!("the driver never ends"),
            _ = completed => Some((runtime::now() - start).as_secs()),
            () = runtime::sleep(Duration::from_hours(1)) => None,
        };
        assert_eq!(waited, expected, "with the mark {mark:?}");
    }
}
