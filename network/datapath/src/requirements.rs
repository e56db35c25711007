//! Fails, by name, when the committed programs use anything that the oldest supported kernel lacks, before a user's
//! verifier refuses it.
//!
//! What needs a newer kernel has to be probed and switched off where it is missing. Nothing does today, so there is no list
//! of exceptions.

use crate::features::OLDEST;
use aya_obj::{Object, generated::bpf_insn};
use std::{collections::BTreeSet, fs};

type Version = (u32, u32);

/// Helpers: the kernel's number, name and first version (`man 7 bpf-helpers`, `include/uapi/linux/bpf.h`).
const HELPERS: &[(i32, &str, Version)] = &[
    (1, "map_lookup_elem", (3, 19)),
    (2, "map_update_elem", (3, 19)),
    (3, "map_delete_elem", (3, 19)),
    (5, "ktime_get_ns", (4, 1)),
    (7, "get_prandom_u32", (4, 1)),
    (9, "skb_store_bytes", (4, 1)),
    (11, "l4_csum_replace", (4, 1)),
    (13, "clone_redirect", (4, 2)),
    (20, "skb_get_tunnel_key", (4, 3)),
    (21, "skb_set_tunnel_key", (4, 3)),
    (23, "redirect", (4, 4)),
    (26, "skb_load_bytes", (4, 5)),
    (28, "csum_diff", (4, 6)),
    (29, "skb_get_tunnel_opt", (4, 6)),
    (30, "skb_set_tunnel_opt", (4, 6)),
    (32, "skb_change_type", (4, 8)),
    (34, "get_hash_recalc", (4, 8)),
    (38, "skb_change_tail", (4, 9)),
    (39, "skb_pull_data", (4, 9)),
    (40, "csum_update", (4, 9)),
    (43, "skb_change_head", (5, 8)),
    (44, "xdp_adjust_head", (4, 10)),
    (46, "get_socket_cookie", (4, 19)),
    (50, "skb_adjust_room", (4, 13)),
    (69, "fib_lookup", (4, 18)),
    (85, "sk_lookup_udp", (4, 20)),
    (86, "sk_release", (4, 20)),
    (95, "sk_fullsock", (5, 1)),
    (99, "skc_lookup_tcp", (5, 2)),
    (118, "jiffies64", (5, 6)),
    (122, "get_netns_cookie", (5, 7)),
    (124, "sk_assign", (5, 7)),
    (130, "ringbuf_output", (5, 8)),
    (131, "ringbuf_reserve", (5, 8)),
    (132, "ringbuf_submit", (5, 8)),
    (133, "ringbuf_discard", (5, 8)),
    (134, "ringbuf_query", (5, 8)),
    (135, "csum_level", (5, 8)),
    (152, "redirect_neigh", (5, 10)),
    (155, "redirect_peer", (5, 10)),
    (181, "loop", (5, 17)),
];

/// Map types, likewise.
const MAPS: &[(u32, &str, Version)] = &[
    (1, "hash", (3, 19)),
    (2, "array", (3, 19)),
    (6, "per-CPU array", (4, 6)),
    (9, "LRU hash", (4, 10)),
    (11, "LPM trie", (4, 11)),
    (13, "hash of maps", (4, 12)),
    (27, "ring buffer", (5, 8)),
    (33, "arena", (6, 9)),
];

/// Map flags, likewise: the bit, its name and first version.
const MAP_FLAGS: &[(u32, &str, Version)] =
    &[(1, "NO_PREALLOC", (4, 6)), (1 << 7, "RDONLY_PROG", (5, 2)), (1 << 10, "MMAPABLE", (5, 5))];

/// What an instruction needs: its name and first version.
fn needs(instruction: &bpf_insn) -> (String, Version) {
    let (class, operation) = (instruction.code & 0x07, instruction.code & 0xf0);
    let is_call = instruction.code == 0x85;
    let named = |name: &str, version| (name.to_owned(), version);
    match class {
        _ if is_call && instruction.src_reg() == 0 => {
            let helper = HELPERS.iter().find(|(number, ..)| *number == instruction.imm);
            helper.map_or_else(
                || (format!("helper {}, which HELPERS does not know", instruction.imm), (u32::MAX, 0)),
                |(_, name, since)| (format!("helper {name}"), *since),
            )
        }
        _ if is_call && instruction.src_reg() == 2 => named("a kernel function (kfunc)", (5, 13)),
        _ if is_call => named("calls between functions", (4, 16)),
        // BPF_LDX with BPF_MEMSX.
        1 if instruction.code & 0xe0 == 0x80 => named("sign-extending loads", (6, 6)),
        // BPF_STX with BPF_ATOMIC: without a fetch it is the old BPF_XADD.
        3 if instruction.code & 0xe0 == 0xc0 && instruction.imm != 0 => {
            named("atomics that fetch or exchange", (5, 12))
        }
        // BPF_JMP32 with BPF_JA.
        6 if operation == 0 => named("long jumps", (6, 6)),
        6 => named("32-bit jumps", (5, 1)),
        5 if operation == 0xe0 => named("may_goto", (6, 9)),
        7 if operation == 0xd0 => named("unconditional byte swaps", (6, 6)),
        4 | 7 if instruction.off != 0 => named("signed division or sign-extending moves", (6, 6)),
        _ => named("the first instructions", (3, 18)),
    }
}

/// Everything that an object needs, with the kernel that has it first.
fn requirements(object: &Object) -> BTreeSet<(Version, String)> {
    let instructions = object.functions.values().flat_map(|function| &function.instructions);
    // The second half of a 64-bit constant has no code.
    let mut found: BTreeSet<_> = instructions.filter(|instruction| instruction.code != 0).map(needs).collect();
    for (name, map) in &object.maps {
        let kind = MAPS.iter().find(|(number, ..)| *number == map.map_type());
        found.insert(kind.map_or_else(
            || (format!("map {name} of type {}, which MAPS does not know", map.map_type()), (u32::MAX, 0)),
            |(_, kind, since)| (format!("map type {kind}"), *since),
        ));
        let known = MAP_FLAGS.iter().fold(0, |bits, (bit, ..)| bits | bit);
        if map.map_flags() & !known != 0 {
            found.insert((
                format!("map {name} with flags {:#x}, which MAP_FLAGS does not know", map.map_flags()),
                (u32::MAX, 0),
            ));
        }
        let used = MAP_FLAGS.iter().filter(|(bit, ..)| map.map_flags() & bit != 0);
        found.extend(used.map(|(_, flag, since)| (format!("map flag {flag}"), *since)));
    }
    found.into_iter().map(|(name, since)| (since, name)).collect()
}

#[test]
fn the_programs_need_no_newer_kernel_than_the_stated_one() {
    for name in ["causeway.o", "causeway-next.o"] {
        let path = format!("{}/../../ebpf/objects/{name}", env!("CARGO_MANIFEST_DIR"));
        let object = Object::parse(&fs::read(path).unwrap()).unwrap();
        let needed = requirements(&object);
        let too_new: Vec<_> = needed.iter().filter(|(since, _)| *since > OLDEST).collect();
        assert!(too_new.is_empty(), "{name} needs what Linux {OLDEST:?} lacks: {too_new:?}");
        // The newest of them is why it is the oldest kernel.
        assert_eq!(needed.last(), Some(&(OLDEST, "helper redirect_peer".to_owned())), "{name}");
    }
}

#[test]
fn newer_instructions_are_told_from_old_ones() {
    let check = |code: u8, source: u8, off: i16, imm: i32, since: Version| {
        let mut instruction = bpf_insn { code, _bitfield_1: Default::default(), off, imm };
        instruction.set_src_reg(source);
        let (name, found) = needs(&instruction);
        assert_eq!(found, since, "{name}");
    };
    // lock *(u64 *)(r0) += r1; the same with fetch; compare and exchange
    check(0xdb, 1, 0, 0x00, (3, 18));
    check(0xdb, 1, 0, 0x01, (5, 12));
    check(0xdb, 1, 0, 0xf1, (5, 12));
    // r0 = *(s8 *)(r1); gotol; r0 s/= r1; r0 = bswap64 r0; r0 = (s8)r1
    check(0x91, 1, 0, 0, (6, 6));
    check(0x06, 0, 0, 7, (6, 6));
    check(0x3f, 1, 1, 0, (6, 6));
    check(0xd7, 0, 0, 64, (6, 6));
    check(0xbf, 1, 8, 0, (6, 6));
    // if w1 == 0; call loop; call a kfunc; call an unknown helper
    check(0x16, 1, 3, 0, (5, 1));
    check(0x85, 0, 0, 181, (5, 17));
    check(0x85, 2, 0, 7, (5, 13));
    check(0x85, 0, 0, 9999, (u32::MAX, 0));
}
