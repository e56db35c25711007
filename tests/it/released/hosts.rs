//! Saves hosts that ran an earlier release with all its features, and starts today's package on what they had.
//!
//! ```text
//!   hosts-SCENE.tar.gz   HOST/root/          /etc/causeway, the units, and all that the processes have written
//!                        HOST/maps.txt       the pinned maps, with the rows that the agent has written
//!                        HOST/caches.txt     the rows that the programs have written
//!                        HOST/words.txt      what the release has read in those rows
//!                        HOST/links.txt      the names of the pinned links
//!                        HOST/answers.txt    what its commands have printed
//! ```

mod apart;
mod reopen;
mod write;

use std::collections::BTreeSet;

use anyhow::Result;
use serde_json::Value;

use crate::hosts::Host;

const BPF_ROOT: &str = "/sys/fs/bpf/causeway";

/// Run on `a1`, where a route with this source makes a row of the map `sources`.
const SECOND_ADDRESS: &str = "ip address add 192.168.50.131/24 dev eth0";

/// Commands whose lines depend neither on pods nor on the time. Those that a release lacks print nothing there.
const ANSWERS: [&str; 5] = [
    "causeway node list | awk 'NR > 1 { print $1, $2, $3 }'",
    "causeway service list | awk '$3 ~ /ClusterIP|NodePort|LoadBalancer/ { print $2, $3, $4 }'",
    "causeway get -o yaml",
    "causeway encrypt status | grep -i 'public key'",
    "causeway token",
];

/// Each line with the number of its command.
fn answers(host: &Host) -> Result<BTreeSet<String>> {
    let mut lines = BTreeSet::new();
    for (number, command) in ANSWERS.iter().enumerate() {
        let printed = host.run(&format!("exec 2>/dev/null; {command} || true"))?;
        lines.extend(printed.lines().map(|line| format!("{number} {line}")));
    }
    Ok(lines)
}

/// The rows of the maps that only the programs write. These commands need no agent.
fn words_of_caches(host: &Host) -> Result<BTreeSet<String>> {
    let mut lines = BTreeSet::new();
    for map in ["affinity", "frag", "nat", "socknat"] {
        lines.extend(words(map, &host.run(&format!("causeway bpf {map} list -o json"))?)?);
    }
    Ok(lines)
}

/// Turns a list of keys and values into lines.
fn words(map: &str, json: &str) -> Result<Vec<String>> {
    let rows: Vec<Value> = serde_json::from_str(json)?;
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    Ok(rows.iter().map(|row| format!("{map}: {} = {}", text(&row["key"]), text(&row["value"]))).collect())
}

/// The links at the node's own devices and at its cgroup. Those of pods go with the pods.
fn links(host: &Host) -> Result<String> {
    host.run(&format!("cd {BPF_ROOT}; find . -type f | grep -E '^./(uplinks|sockets)/' | cut -c 3- | sort || true"))
}
