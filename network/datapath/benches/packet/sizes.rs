//! The common walks with many flows, beside an earlier release. Programs and sizes of tables take turns.

use crate::{
    FAMILY_NAMES,
    fixture::{FAMILIES, REDIRECT, Standing},
    large_node::{self, WALKS},
    release,
    rounds::{Aim, Rounds},
};
use datapath::{Config, Datapath, Program, measure::Stopwatch};
use std::{cell::RefCell, path::Path};

/// Addresses of each family, and rows of the client's policy.
const SIZES: [(u32, u32); 3] = [(1000, 16), (100_000, 1000), (500_000, 16_000)];
/// Today's, the release's, and today's without the cache.
const PROGRAMS: usize = 3;

pub(crate) fn compare(object: &Path) {
    let nodes = SIZES.map(|size| {
        let mut standing = Standing::new(large_node::full_size);
        let parts = standing.enter(|node| {
            let uncached = Datapath::start(Config { flow_cache_max: 0, ..node.datapath.config().clone() }).unwrap();
            let of = |datapath: &Datapath| datapath.program(Program::LxcIn).try_clone_to_owned().unwrap();
            let programs: [_; PROGRAMS] = [of(&node.datapath), release::load(object, node), of(&uncached)];
            (programs, large_node::fill(node, &mut Default::default(), size))
        });
        (RefCell::new(standing), parts)
    });
    let sides = Vec::from_iter(0..SIZES.len() * PROGRAMS);
    for (family, walk) in FAMILIES.into_iter().flat_map(|family| (0..WALKS.len()).map(move |walk| (family, walk))) {
        let measure = |side: &usize| {
            let (standing, (programs, frames)) = &nodes[side / PROGRAMS];
            let (program, frames) = (&programs[side % PROGRAMS], &frames[family][walk]);
            let measured = standing
                .borrow_mut()
                .enter(|node| Stopwatch::new(node.client.host_ifindex)?.measure(program, frames))?;
            assert_eq!(measured.action, REDIRECT);
            Ok([measured.nanos_per_packet])
        };
        let rounds = Rounds::take(11, &sides, measure).unwrap();
        for (first, (addresses, rows)) in (0..).step_by(PROGRAMS).zip(SIZES) {
            let name = format!(
                "a packet {}, {}, {addresses} addresses, {rows} policy rows",
                WALKS[walk], FAMILY_NAMES[family]
            );
            rounds.print(&name, "ns", None, |round| round[first][0]);
            for (what, side, aim) in
                [("against", first, Some(Aim::AtMost(0.5))), ("uncached, against", first + 2, None)]
            {
                rounds.print(&format!("{name}, {what} the release"), "x", aim, |round| {
                    round[side][0] / round[first + 1][0]
                });
            }
        }
    }
}
