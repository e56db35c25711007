//! The Helm values that today's chart follows and an older one does not read.

use anyhow::{Context, Result};
use model::Defaults;
use serde_json::Value;

use super::values::{by_path, is_turned_off_for_0_2};
use crate::commands::downgrade::losses::{Kind, Loss};

/// The values that a chart reads, one path in each line.
const OF_0_2: &str = include_str!("values-0.2.0.txt");
const OF_0_3: &str = include_str!("values-0.3.0.txt");
const TODAYS_DEFAULTS: &str = include_str!("../../../../../../deploy/helm/causeway/files/defaults.json");

/// Values that the preparation itself sets.
const PREPARED: [&str; 2] = ["defaultsOf", "store.members"];

/// What follows for 0.2.0. The other values are only named.
const CONSEQUENCES: [(&str, Kind, &str); 6] = [
    (
        "clustermesh.apiserver.service.loadBalancerSourceRanges",
        Kind::Security,
        "The mesh's load balancer opens to all sources; its clients still need a certificate",
    ),
    ("k8sServiceHostRef.name", Kind::Other, NO_WAY_TO_KUBERNETES),
    ("k8s.apiServerURLs", Kind::Other, NO_WAY_TO_KUBERNETES),
    ("namespaceOverride", Kind::Other, "All objects move to the namespace of the release, with new authorities"),
    ("ipv4.enabled", Kind::Other, "Pods get IPv4 addresses"),
    ("image.digest", Kind::Security, "The image is chosen by its tag"),
];

const NO_WAY_TO_KUBERNETES: &str = "Without kube-proxy, agents find no API server. Set k8sServiceHost first";

/// What is lost with the values that a user has given.
pub(super) fn losses(given: &Value, target: Defaults) -> Result<Vec<Loss>> {
    let mut losses = Vec::new();
    let mut others = Vec::new();
    for path in paths(given, target)? {
        match CONSEQUENCES.iter().find(|(known, ..)| *known == path) {
            Some((_, kind, consequence)) => losses.push(Loss { kind: *kind, text: format!("{path}: {consequence}") }),
            None => others.push(path),
        }
    }
    if !others.is_empty() {
        let others = others.join(", ");
        losses.push(Loss::of_security(format!("These values have no effect, so what they restrict is open: {others}")));
    }
    Ok(losses)
}

/// The same if those are not known.
pub(super) fn possible_losses(target: Defaults) -> Vec<Loss> {
    let mut losses = Vec::new();
    for (path, kind, consequence) in CONSEQUENCES.into_iter().filter(|(path, ..)| !is_read_by(target, path)) {
        losses.push(Loss { kind, text: format!("if you have set {path}: {consequence}") });
    }
    losses.push(Loss::other(format!(
        "{target} does not start with an option that it lacks: remove those from extraConfig, extraArgs and extraEnv"
    )));
    losses.push(Loss::of_security(format!(
        "Values that are newer than {target} have no effect, so what they restrict is open. `helm install --dry-run` names them for its chart"
    )));
    losses
}

fn paths(given: &Value, target: Defaults) -> Result<Vec<String>> {
    let defaults: Value = serde_json::from_str(TODAYS_DEFAULTS).context("understand the chart's defaults")?;
    let mut paths = Vec::new();
    for (path, value) in by_path(given) {
        let is_announced =
            PREPARED.contains(&path.as_str()) || (target == Defaults::V0_2 && is_turned_off_for_0_2(&path));
        if has_effect(&defaults, &path, value) && !is_read_by(target, &path) && !is_announced {
            paths.push(path);
        }
    }
    Ok(paths)
}

/// A value that today's chart does not know, or one at its default, has none.
fn has_effect(defaults: &Value, path: &str, value: &Value) -> bool {
    let mut section = defaults;
    for key in path.split('.') {
        match section.as_object().filter(|keys| !keys.is_empty()) {
            Some(keys) if keys.contains_key(key) => section = &keys[key],
            Some(_) => return false,
            // Its keys are the user's, such as those of labels.
            None => return true,
        }
    }
    !value.is_null() && value != section
}

fn is_read_by(release: Defaults, path: &str) -> bool {
    let read = if release == Defaults::V0_2 { OF_0_2 } else { OF_0_3 };
    read.lines().any(|known| path.strip_prefix(known).is_some_and(|rest| rest.is_empty() || rest.starts_with('.')))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::process::Command;

    use serde_json::json;

    use super::*;

    #[test]
    fn a_restriction_that_the_release_does_not_read_is_named() {
        let given = json!({
            "nodePort": {"addresses": ["10.9.0.0/24"]}, "commonLabels": {"team": "net"}, "jobResources": {"limits": {"cpu": 1}},
            "MTU": 1400, "podLabels": {"team": "net"}, "ipv4": {"enabled": true}, "vtep": {"enabled": true},
            "encryption": {"enabled": false, "type": "wireguard"}, "defaultsOf": "0.2.0",
        });
        assert_eq!(
            paths(&given, Defaults::V0_2).unwrap(),
            ["commonLabels.team", "jobResources.limits.cpu", "nodePort.addresses"]
        );
        assert_eq!(paths(&given, Defaults::V0_3).unwrap(), ["jobResources.limits.cpu"]);
        assert!(losses(&given, Defaults::V0_2).unwrap()[0].text.ends_with("limits.cpu, nodePort.addresses"));
    }

    #[test]
    fn the_lists_are_those_of_the_releases() {
        for (commit, file, list) in [("4dcf82e", "known-values.json", OF_0_2), ("1741278b", "defaults.json", OF_0_3)] {
            let chart = format!("{}/../../tests/released/{commit}/chart.tgz", env!("CARGO_MANIFEST_DIR"));
            let tar = Command::new("tar").args(["-xzOf", &chart, &format!("causeway/files/{file}")]).output().unwrap();
            let known: Value = serde_json::from_slice(&tar.stdout).unwrap();
            let known: BTreeSet<String> = by_path(&known).into_keys().collect();
            assert_eq!(list.lines().map(str::to_owned).collect::<BTreeSet<_>>(), known, "{commit}");
        }
    }
}
