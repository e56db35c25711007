//! What Causeway keeps about identity numbers, beside Cilium's keys.

use std::collections::BTreeSet;

use model::{ClusterName, NumericIdentity};

use super::prefix;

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

/// Numbers that running pods may have from a former store, and that no other labels should get. Nobody can tell whether they are all.
pub type Reservation = BTreeSet<NumericIdentity>;

/// Encodes the numbers, separated by spaces.
pub fn encode_reservation(numbers: &Reservation) -> Vec<u8> {
    numbers.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ").into_bytes()
}

/// Skips what is no number.
pub fn decode_reservation(value: &[u8]) -> Reservation {
    let text = String::from_utf8_lossy(value);
    text.split_ascii_whitespace().filter_map(|word| word.parse().ok()).map(NumericIdentity::new).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_reservation_keeps_its_numbers() {
        let numbers = [300, 70_000].map(NumericIdentity::new).into();
        assert_eq!(encode_reservation(&numbers), b"300 70000");
        assert_eq!(decode_reservation(b"300 \xff -1 70000\n"), numbers);
    }
}
