use std::collections::BTreeSet;

use super::super::topology::{Party, Role, Service, Topology};
use super::*;

fn topology() -> Topology {
    let roles = [
        Role::Client,
        Role::Client2,
        Role::Client3,
        Role::Foreign,
        Role::Echo,
        Role::OtherEcho,
        Role::Node,
        Role::External,
        Role::OtherExternal,
    ];
    let party = |(n, role): (usize, Role)| Party {
        is_remote: role == Role::OtherEcho,
        ..Party::pod(role, "east", "a", vec![[198, 18, 0, n as u8].into()])
    };
    Topology {
        parties: roles.into_iter().enumerate().map(party).collect(),
        services: vec![Service {
            name: "echo",
            backend: Role::Echo,
            ips: vec![[198, 19, 0, 1].into()],
            node_port: Some(30_001),
        }],
        external_port: 443,
        has_external_echo: true,
        ..Topology::default()
    }
}

fn with_policy() -> impl Iterator<Item = (String, Traffic, Form, Spec)> {
    all().into_iter().filter_map(|test| match test.kind {
        Kind::Traffic(traffic) => traffic.policy.map(|(form, spec)| (test.name, traffic, form, spec)),
        _ => None,
    })
}

#[test]
fn every_policy_denies_something_so_no_test_passes_without_enforcement() {
    let topology = topology();
    for (name, traffic, ..) in with_policy() {
        let mut actions = traffic.scenarios.iter().flat_map(|scenario| scenario.actions(&topology));
        assert!(actions.any(|action| !(traffic.allows)(&action)), "{name}");
    }
}

/// The tests run in clusters with real workloads.
#[test]
fn no_policy_selects_pods_of_other_namespaces() {
    let topology = topology();
    for (name, _, form, spec) in with_policy() {
        let policy = Policy { form, namespace: "test", topology: &topology }.objects(&name, spec).pop().unwrap();
        let spec = &policy["spec"];
        let selector = match spec.get("nodeSelector") {
            Some(_) => {
                assert_eq!(spec["enableDefaultDeny"], json!({"ingress": false, "egress": false}), "{name}");
                spec.pointer("/ingressDeny/0/fromEndpoints/0").unwrap_or(&spec["egressDeny"][0]["toEndpoints"][0])
            }
            None => spec.pointer("/selectors/0/podSelector").unwrap_or(&spec["endpointSelector"]),
        };
        let selected = &selector["matchLabels"]["io.kubernetes.pod.namespace"];
        assert!(policy["metadata"]["namespace"] == "test" || selected == "test", "{policy}");
    }
}

#[test]
fn names_are_unique_and_the_manual_has_those_that_run() {
    let (tests, manual) = (all(), include_str!("../../../../docs/mesh-diagnostics.md"));
    assert_eq!(tests.iter().map(|test| &test.name).collect::<BTreeSet<_>>().len(), tests.len());
    for test in tests.iter().filter(|test| !matches!(test.kind, Kind::Unsupported(_))) {
        let name = test.name.trim_end_matches("-knp").trim_end_matches("-ccnp");
        assert!(manual.contains(&format!("`{name}`")), "{name}");
    }
}
