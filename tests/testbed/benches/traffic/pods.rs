//! From pod to pod.

use anyhow::Result;

use crate::clusters::{self, Clusters, FAST, NAMES, USUAL};
use crate::load::Path;
use crate::peers;
use crate::rounds::Aim::{self, AtLeast, AtMost};
use crate::rounds::Rounds;

const WAYS: [&str; 2] = ["one node", "two nodes"];
/// The sides of the peers. Those of the clusters follow, one for each of the [`WAYS`].
const FLANNEL: usize = 0;
const VETH: usize = FLANNEL + WAYS.len();
const HOSTS: usize = VETH + 1;
const OURS: usize = HOSTS + 1;
/// One of [`WAYS`], and its peer.
const PAIRS: [(usize, &str, usize); 3] =
    [(0, "flannel", FLANNEL), (1, "flannel", FLANNEL + 1), (0, "a veth pair", VETH)];
const NO_AIMS: [Option<Aim>; 3] = [None; 3];

pub(crate) fn compare(clusters: &mut Clusters) -> Result<()> {
    let ours = clusters.iter().flat_map(|mesh| ["near", "far"].map(|server| clusters::path(mesh, server)));
    let ours = ours.collect::<Result<Vec<_>>>()?;
    let names = &NAMES[..clusters.len()];
    let mesh = &mut clusters[USUAL];
    let mut paths = Vec::from_iter(peers::flannel(mesh)?);
    paths.extend([peers::veth_pair(mesh)?, peers::hosts(mesh)?]);
    paths.extend(ours);

    let streams = Rounds::take(21, &paths, Path::stream)?;
    report(names, &streams, [("stream", "Gbit/s", [None, Some(AtLeast(1.4)), None]), ("CPU for a GB", "s", NO_AIMS)]);
    let exchanges = Rounds::take(21, &paths, |path| path.exchanges(path.direct[0]))?;
    let aims = [None, Some(AtMost(0.62)), Some(AtMost(1.03))];
    report(
        names,
        &exchanges,
        [("request and response, p50", "us", aims), ("request and response, p99", "us", NO_AIMS)],
    );
    let rate = |path: &Path| Ok(path.connections(&path.direct)?.map(|micros| 1e6 / micros));
    report(names, &Rounds::take(41, &paths, rate)?, [("connections", "/s", [None, Some(AtLeast(1.3)), None])]);
    Ok(())
}

/// Each figure has its name, its unit, and the aims of the fast paths for [`PAIRS`].
fn report<const N: usize>(names: &[&str], rounds: &Rounds<N>, figures: [(&str, &str, [Option<Aim>; 3]); N]) {
    for (at, (name, unit, aims)) in figures.into_iter().enumerate() {
        for (way, text) in WAYS.iter().enumerate() {
            rounds.print(&format!("{name}, {text}, {}", NAMES[FAST]), unit, None, |round| round[OURS + way][at]);
        }
        for ((way, peer_name, peer), aim) in PAIRS.into_iter().zip(aims) {
            for (cluster, ours) in names.iter().enumerate() {
                let name = format!("{name}, {}, {ours} against {peer_name}", WAYS[way]);
                let ratio = |round: &[[f64; N]]| round[OURS + cluster * WAYS.len() + way][at] / round[peer][at];
                rounds.print(&name, "x", aim.filter(|_| cluster == FAST), ratio);
            }
        }
        let name = format!("{name}, two nodes, bare hosts against flannel");
        rounds.print(&name, "x", None, |round| round[HOSTS][at] / round[FLANNEL + 1][at]);
    }
}
