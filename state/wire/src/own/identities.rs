//! What Causeway keeps about identity numbers, beside Cilium's keys.

use std::collections::BTreeSet;

use model::{ClusterName, NumericIdentity};

use super::prefix;

const COMPLETE: &str = "complete";
const PARTIAL: &str = "partial";

/// The prefix of all keys of this module.
pub fn identity_prefix(cluster: &ClusterName) -> String {
    format!("{}identity/", prefix(cluster))
}

/// Deleted identity numbers. Each key is leased for as long as a node may still use the number.
pub fn freed_prefix(cluster: &ClusterName) -> String {
    format!("{}freed/", identity_prefix(cluster))
}

pub fn freed_key(cluster: &ClusterName, number: NumericIdentity) -> String {
    format!("{}{number}", freed_prefix(cluster))
}

/// Exists once the operator has copied all CiliumIdentity objects to this store. It has no value and no lease.
pub fn identities_imported_key(cluster: &ClusterName) -> String {
    format!("{}imported", identity_prefix(cluster))
}

/// The [`Reservation`] of a store that was restored or replaced. The operator gives it a lease.
pub fn reservation_key(cluster: &ClusterName) -> String {
    format!("{}reserved", identity_prefix(cluster))
}

/// Numbers that running pods may have from the former store, and that no other labels should get.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Reservation {
    pub numbers: BTreeSet<NumericIdentity>,
    /// Whether a node that followed the former store has added its numbers. A snapshot lacks the last ones.
    pub is_complete: bool,
}

// === impl Reservation ===

impl Reservation {
    /// The word `complete` or `partial`, then the numbers, separated by spaces.
    pub fn encode(&self) -> Vec<u8> {
        let extent = if self.is_complete { COMPLETE } else { PARTIAL };
        let numbers = self.numbers.iter().map(ToString::to_string);
        std::iter::once(extent.to_owned()).chain(numbers).collect::<Vec<_>>().join(" ").into_bytes()
    }

    /// A value with anything else in it counts as partial.
    pub fn decode(value: &[u8]) -> Self {
        let text = String::from_utf8_lossy(value);
        let mut words = text.split_ascii_whitespace();
        let mut reservation = Self { numbers: BTreeSet::new(), is_complete: words.next() == Some(COMPLETE) };
        for word in words {
            match word.parse() {
                Ok(number) => _ = reservation.numbers.insert(NumericIdentity::new(number)),
                Err(_) => reservation.is_complete = false,
            }
        }
        reservation
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_reservation_is_partial_and_keeps_its_numbers() {
        let whole = Reservation { numbers: [300, 70_000].map(NumericIdentity::new).into(), is_complete: true };
        assert_eq!(whole.encode(), b"complete 300 70000");
        let partial = Reservation { is_complete: false, ..whole };
        assert_eq!(Reservation::decode(b"complete 300 \xff 70000"), partial);
        assert_eq!(Reservation::decode(b""), Reservation::default());
    }
}
