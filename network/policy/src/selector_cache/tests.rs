use model::{CidrPeer, Entity, Families, Peer, Prefix, Requirement, ReservedIdentity, Selector, SelectorKey};
use proptest::prelude::*;

use super::*;

/// Numbers of pods of two clusters, and of CIDRs.
fn identity(number: u8) -> NumericIdentity {
    NumericIdentity::new([1000, 70_000, 1 << 24][usize::from(number % 3)] + u32::from(number))
}

fn labels(app: u8, tier: u8) -> Labels {
    if tier == 0 {
        let both = Families { ipv4: true, ipv6: true };
        return both.labels(Prefix::try_new([10, app, 0, 0].into(), 8 + 8 * (app % 2)).unwrap());
    }
    format!("k8s:app=a{app},k8s:tier=t{tier}").split(',').map(|label| label.parse().unwrap()).collect()
}

fn range(number: u8) -> CidrPeer {
    let cidr = if number.is_multiple_of(2) { "0.0.0.0/0" } else { "10.0.0.0/8" };
    let except = vec!["10.1.0.0/16".parse().unwrap()];
    CidrPeer { cidr: cidr.parse().unwrap(), except, world: ReservedIdentity::WorldIpv4 }
}

fn selector(kind: u8, app: u8) -> PeerKey {
    let key = SelectorKey::k8s("app");
    let value = format!("a{app}");
    let requirement = match kind % 5 {
        0 => Requirement::is(key, &value),
        1 => Requirement::is_in(key, [value.as_str(), "a0"]),
        2 => Requirement::not_in(key, [value.as_str()]),
        3 => Requirement::exists(SelectorKey::any("tier")),
        4 if app > 2 => return PeerKey::Each(Peer::Cidr(range(app))),
        4 if app > 1 => return PeerKey::Each(Peer::Entity(Entity::Cluster)),
        _ => return PeerKey::Rest(Entity::WorldIpv4),
    };
    PeerKey::Each(Peer::Endpoints(Selector::try_new([requirement]).unwrap()))
}

proptest! {
    /// After each step, the cached members must equal newly computed ones, and every difference must have been reported.
    #[test]
    fn incremental_equals_brute_force(steps in proptest::collection::vec((0u8..4, 0u8..6, 0u8..4, 0u8..5), 0..120)) {
        let aggregates = Aggregates::default();
        let mut cache = SelectorCache::new(aggregates);
        let mut identities: BTreeMap<NumericIdentity, Labels> = BTreeMap::new();
        let mut users: Vec<(PeerKey, SelectorId)> = Vec::new();
        let user = |number: usize| NumericIdentity::new(number as u32);
        for (what, a, b, c) in steps {
            let id = identity(a);
            let before = cache.selected_by(id).to_vec();
            match what {
                0 => {
                    let is_new = identities.insert(id, labels(b, c)) != Some(labels(b, c));
                    prop_assert_eq!(cache.upsert(id, labels(b, c)), is_new.then_some(before));
                }
                1 => { prop_assert_eq!(cache.remove(id), before); identities.remove(&id); }
                2 => users.push((selector(c, a), cache.acquire(selector(c, a), user(users.len())))),
                _ => if let Some((_, selector)) = users.pop() { cache.release(selector, user(users.len())) },
            }
            for (key, selector) in &users {
                let fresh = identities.iter().filter(|(id, labels)| key.selects(**id, labels, aggregates));
                let mut members = cache.members(*selector);
                members.sort();
                prop_assert_eq!(members, fresh.map(|(id, _)| *id).collect::<Vec<_>>());
            }
        }
        for (number, (_, selector)) in users.into_iter().enumerate() { cache.release(selector, user(number)) }
        prop_assert_eq!(cache.selectors().count(), 0);
        prop_assert!(!cache.index.has_selectors() && identities.keys().all(|id| cache.selected_by(*id).is_empty()));
    }
}
