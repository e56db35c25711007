//! Fills Maglev's lookup table (Eisenbud and others, NSDI 2016).
//!
//! Each backend has its own order of all entries, and they take turns to claim their next free one. So shares are equal, and
//! few flows of other backends move when one comes or goes. Nodes of different versions must compute the same table.

use crate::kernel::Pair;
use ebpf_abi::{MaglevKey, MaglevPart, Plain};
use model::{L3n4Addr, Maglev};
use sha2::{Digest, Sha256};

/// The rows for a frontend's backends, which come sorted and with their numbers.
pub(super) fn rows(maglev: &Maglev, rev_nat: u16, backends: impl Iterator<Item = (L3n4Addr, u32)>) -> Vec<Pair> {
    let mut table = table(maglev, backends);
    table.resize(table.len().next_multiple_of(MaglevPart::LEN), 0);
    let row = |(part, ids): (u16, &[u32; MaglevPart::LEN])| {
        (MaglevKey { rev_nat, part }.as_bytes().to_vec(), MaglevPart(*ids).as_bytes().to_vec())
    };
    (0..).zip(table.as_chunks().0).map(row).collect()
}

fn table(maglev: &Maglev, backends: impl Iterator<Item = (L3n4Addr, u32)>) -> Vec<u32> {
    let size = maglev.size as usize;
    let order = |(addr, id): (L3n4Addr, u32)| {
        let hash = Sha256::digest(format!("{} {} {}", maglev.seed, addr.ip, addr.port));
        let word = |at: usize| u32::from_be_bytes(hash.as_chunks().0[at]) as usize;
        (id, word(0) % size, word(1) % (size - 1) + 1)
    };
    let mut orders: Vec<_> = backends.map(order).collect();
    let mut table = vec![0; if orders.is_empty() { 0 } else { size }];
    for turn in (0..orders.len()).cycle().take(size) {
        let (id, next, step) = &mut orders[turn];
        // The size is prime, so the steps reach every entry.
        while table[*next] != 0 {
            *next = (*next + *step) % size;
        }
        table[*next] = *id;
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_are_equal_and_a_lost_backend_moves_few_other_flows() {
        let backend = |id: u8| (L3n4Addr::new([10, 0, 0, id].into(), 80, model::Protocol::Tcp), id.into());
        let [all, fewer, none] = [1, 2, 21].map(|first| table(&Maglev::default(), (first..21).map(backend)));
        assert!((1..21).all(|id| (819..=820).contains(&all.iter().filter(|at| **at == id).count())));
        let moved = all.iter().zip(&fewer).filter(|(old, new)| **old != 1 && old != new).count();
        assert!(moved < all.len() / 100 && none.is_empty(), "{moved}");
    }
}
