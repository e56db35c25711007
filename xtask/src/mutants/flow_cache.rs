//! Mistakes by which a cached decision would outlive what it was derived from.

use super::Mutant;

const ROWS: &str = "match map {";

pub(super) const MUTANTS: [Mutant; 7] = [
    edit("cache-outlives-addresses", ROWS, "match map { MapId::Ipcache4 | MapId::Ipcache6 => return None,"),
    edit(
        "cache-outlives-pods",
        ROWS,
        "match map { MapId::Ifaces | MapId::Endpoints4 | MapId::Endpoints6 => return None,",
    ),
    edit("cache-outlives-policy", ROWS, "match map { MapId::PolicySet(_) => return None,"),
    edit("cache-outlives-backends", ROWS, "match map { MapId::Backends4 | MapId::Backends6 => return None,"),
    edit(
        "cache-outlives-conntrack",
        ROWS,
        "match map { MapId::Ct4 | MapId::Ct6 | MapId::CtAny4 | MapId::CtAny6 => return None,",
    ),
    edit("cache-outlives-prefixes", "Some(narrow.unwrap_or(Generation::EVERYTHING))", "narrow"),
    edit("cache-outlives-wildcard-rules", "FIRST_SINGLE_IDENTITY: u32 = 256", "FIRST_SINGLE_IDENTITY: u32 = 1"),
];

const fn edit(name: &'static str, right: &'static str, wrong: &'static str) -> Mutant {
    let caught_by = "no_cached_decision_outlives_what_it_was_derived_from";
    Mutant { name, file: "network/datapath/src/kernel/generations.rs", right, wrong, caught_by }
}
