//! The keys of a prefix that are not used, and as much of refused claims as is needed to judge them again.

use std::collections::{BTreeMap, BTreeSet};

use kvstore::KeyValue;

use crate::ClaimError;

/// Bytes of refused claims that are kept. A claim beyond them is judged again only when its owner writes the key again.
const MAX_KEPT_BYTES: usize = 8 << 20;

/// Quarantined keys by name, which is the rest of the key after the prefix.
pub(super) struct Quarantine<R> {
    /// Keys that break a rule by themselves: only another value can change that.
    invalid: BTreeSet<String>,
    /// Keys that are well formed, but claim what is somebody else's: that may change with what others say.
    claims: BTreeMap<String, (ClaimError, Kept<R>)>,
    kept_bytes: usize,
}

/// What is kept of a refused claim.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Kept<R> {
    /// The key as the store has it.
    Key(KeyValue),
    /// The row of a claim that was accepted before.
    Row(R),
    /// There was no room.
    Nothing,
}

// === impl Quarantine ===

impl<R> Quarantine<R> {
    pub(super) fn new() -> Self {
        Self { invalid: BTreeSet::new(), claims: BTreeMap::new(), kept_bytes: 0 }
    }

    pub(super) fn len(&self) -> usize {
        self.invalid.len() + self.claims.len()
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.invalid.contains(name) || self.claims.contains_key(name)
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.invalid.iter().chain(self.claims.keys()).map(String::as_str)
    }

    /// How many keys claim what is somebody else's.
    pub(super) fn count_claims(&self) -> usize {
        self.claims.len()
    }

    /// The refused claims by name.
    pub(super) fn claims(&self) -> impl Iterator<Item = (&str, &ClaimError)> {
        self.claims.iter().map(|(name, (why, _))| (name.as_str(), why))
    }

    /// A refused claim, to judge it again.
    pub(super) fn claim(&self, name: &str) -> Option<(&ClaimError, &Kept<R>)> {
        self.claims.get(name).map(|(why, kept)| (why, kept))
    }

    pub(super) fn add_invalid(&mut self, name: &str) {
        self.remove(name);
        self.invalid.insert(name.to_owned());
    }

    pub(super) fn add_claim(&mut self, name: &str, why: ClaimError, kept: Kept<R>) {
        self.remove(name);
        let kept = if self.kept_bytes + kept.size() > MAX_KEPT_BYTES { Kept::Nothing } else { kept };
        self.kept_bytes += kept.size();
        self.claims.insert(name.to_owned(), (why, kept));
    }

    /// The claim is still refused, but for another reason.
    pub(super) fn change_reason(&mut self, name: &str, reason: ClaimError) {
        if let Some((why, _)) = self.claims.get_mut(name) {
            *why = reason;
        }
    }

    /// False if the key was not in quarantine.
    pub(super) fn remove(&mut self, name: &str) -> bool {
        let Some((_, kept)) = self.claims.remove(name) else { return self.invalid.remove(name) };
        self.kept_bytes -= kept.size();
        true
    }
}

// === impl Kept ===

impl<R> Kept<R> {
    fn size(&self) -> usize {
        match self {
            Self::Key(kv) => kv.key.len() + kv.value.len(),
            Self::Row(_) => size_of::<R>(),
            Self::Nothing => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use model::NumericIdentity;

    use super::*;
    use crate::core::tests::kv;

    fn why(id: u32) -> ClaimError {
        ClaimError::ReservedIdentity(NumericIdentity::new(id))
    }

    #[test]
    fn a_key_is_quarantined_once_for_its_last_reason() {
        let mut quarantine = Quarantine::<u64>::new();
        quarantine.add_claim("a", why(1), Kept::Row(7));
        quarantine.add_claim("b", why(1), Kept::Row(8));
        quarantine.change_reason("b", why(2));
        assert_eq!(quarantine.claim("b"), Some((&why(2), &Kept::Row(8))));
        quarantine.add_invalid("a");
        assert_eq!(quarantine.claim("a"), None);
        assert_eq!(quarantine.claims().collect::<Vec<_>>(), [("b", &why(2))]);
        assert_eq!((quarantine.len(), quarantine.count_claims()), (2, 1));
        assert!(quarantine.remove("a") && !quarantine.remove("a") && quarantine.remove("b"));
        assert_eq!((quarantine.count_claims(), quarantine.kept_bytes), (0, 0));
    }

    #[test]
    fn claims_beyond_the_room_for_them_are_quarantined_without_their_value() {
        let mut quarantine = Quarantine::<u64>::new();
        let large = Kept::Key(kv("p/a", &"x".repeat(MAX_KEPT_BYTES - 3), 1));
        quarantine.add_claim("a", why(1), large.clone());
        quarantine.add_claim("b", why(1), Kept::Row(1));
        assert_eq!(quarantine.claim("b"), Some((&why(1), &Kept::Nothing)));
        // The same key again takes the place of what it had.
        quarantine.add_claim("a", why(2), large.clone());
        assert_eq!(quarantine.claim("a"), Some((&why(2), &large)));
        quarantine.remove("a");
        quarantine.add_claim("b", why(1), Kept::Row(1));
        assert_eq!(quarantine.claim("b"), Some((&why(1), &Kept::Row(1))));
    }
}
