//! From pod to pod.

use anyhow::Result;
use testbed::Mesh;

use crate::load::Path;
use crate::peers::{self, FIRST_PORT};
use crate::rounds::Rounds;

const SIDES: [&str; 6] = ["one node", "two nodes", "flannel, one node", "flannel, two nodes", "a veth pair", "routed"];
/// Ours and its peer, as indexes of [`SIDES`].
const PAIRS: [(usize, usize); 3] = [(0, 2), (1, 3), (0, 4)];

pub(crate) fn compare(mesh: &mut Mesh) -> Result<()> {
    let ours = |name| {
        mesh.pod(name).and_then(|pod| Path::open(&mesh.pod("client")?.netns, &pod.netns, pod.ip(false), FIRST_PORT))
    };
    let mut paths = vec![ours("near")?, ours("far")?];
    paths.extend(peers::flannel(mesh)?);
    paths.extend([peers::veth_pair(mesh)?, peers::routed(mesh, 53, [10, 1, 9, 8].into(), None)?]);

    report(
        &Rounds::take(21, &paths[..5], Path::stream)?,
        [("stream", "Gbit/s", None), ("CPU for a GB", "s", Some(1.0))],
    );
    let exchanges = Rounds::take(21, &paths, |path| path.exchanges(path.direct[0]))?;
    report(
        &exchanges,
        [("request and response, p50", "us", Some(1.05)), ("request and response, p99", "us", Some(1.05))],
    );
    for (name, side) in [("Causeway", 0), ("plain kernel forwarding", 5)] {
        exchanges.print(&format!("{name} adds to a veth pair"), "ns/packet", None, |round| {
            (round[side][0] - round[4][0]) * 500.0
        });
    }
    let rate = |path: &Path| Ok(path.connections(&path.direct)?.map(|micros| 1e6 / micros));
    report(&Rounds::take(41, &paths[..5], rate)?, [("connections", "/s", None)]);
    Ok(())
}

fn report<const N: usize>(rounds: &Rounds<N>, figures: [(&str, &str, Option<f64>); N]) {
    for (at, (name, unit, aim)) in figures.into_iter().enumerate() {
        (0..2).for_each(|side| rounds.print(&format!("{name}, {}", SIDES[side]), unit, None, |round| round[side][at]));
        for (ours, peer) in PAIRS {
            rounds.print(&format!("{name}, against {}", SIDES[peer]), "x", aim, |round| {
                round[ours][at] / round[peer][at]
            });
        }
    }
}
