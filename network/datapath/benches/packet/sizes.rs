//! The common walks with many flows, on request beside an earlier release. Programs and sizes of tables take turns.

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
/// The programs of each size. The release's is last, because it may be missing.
const CACHED: usize = 0;
const UNCACHED: usize = 1;
const RELEASE: usize = 2;

pub(crate) fn compare(release: Option<&Path>) {
    let count = RELEASE + usize::from(release.is_some());
    let nodes = SIZES.map(|size| {
        let mut standing = Standing::new(large_node::full_size);
        let parts = standing.enter(|node| {
            let uncached = Datapath::start(Config { flow_cache_max: 0, ..node.datapath.config().clone() }).unwrap();
            let of = |datapath: &Datapath| datapath.program(Program::LxcIn).try_clone_to_owned().unwrap();
            let mut programs = vec![of(&node.datapath), of(&uncached)];
            programs.extend(release.map(|object| release::load(object, node)));
            (programs, large_node::fill(node, &mut Default::default(), size))
        });
        (RefCell::new(standing), parts)
    });
    let sides = Vec::from_iter(0..SIZES.len() * count);
    for (family, walk) in FAMILIES.into_iter().flat_map(|family| (0..WALKS.len()).map(move |walk| (family, walk))) {
        let measure = |side: &usize| {
            let (standing, (programs, frames)) = &nodes[side / count];
            let program = &programs[side % count];
            let frames = &frames[family][walk];
            let measured = standing
                .borrow_mut()
                .enter(|node| Stopwatch::new(node.client.host_ifindex)?.measure(program, frames))?;
            assert_eq!(measured.action, REDIRECT);
            Ok([measured.nanos_per_packet])
        };
        let rounds = Rounds::take(11, &sides, measure).unwrap();
        for (first, (addresses, rows)) in (0..).step_by(count).zip(SIZES) {
            let name = format!(
                "a packet {}, {}, {addresses} addresses, {rows} policy rows",
                WALKS[walk], FAMILY_NAMES[family]
            );
            rounds.print(&name, "ns", None, |round| round[first + CACHED][0]);
            let print_ratio = |what: &str, side: usize, other: usize, aim| {
                rounds.print(&format!("{name}, {what}"), "x", aim, |round| {
                    round[first + side][0] / round[first + other][0]
                });
            };
            print_ratio("against the uncached path", CACHED, UNCACHED, None);
            if release.is_some() {
                print_ratio("against the release", CACHED, RELEASE, Some(Aim::AtMost(0.5)));
                print_ratio("uncached, against the release", UNCACHED, RELEASE, None);
            }
        }
    }
}
