//! The `toFQDNs` patterns of all policies. A name is compared only with those that end as it does, so the patterns of one
//! namespace do not slow the answers of others.

use std::collections::{BTreeSet, HashMap};

use model::NamePattern;

#[derive(Default)]
pub(super) struct Patterns {
    pub(super) all: BTreeSet<NamePattern>,
    by_end: HashMap<String, Vec<NamePattern>>,
}

impl Patterns {
    pub(super) fn new(all: BTreeSet<NamePattern>) -> Self {
        let mut by_end: HashMap<_, Vec<_>> = HashMap::new();
        for pattern in &all {
            by_end.entry(pattern.fixed_end().to_owned()).or_default().push(pattern.clone());
        }
        Self { all, by_end }
    }

    /// The patterns that match a name, sorted.
    pub(super) fn matching(&self, name: &str) -> Vec<NamePattern> {
        let mut found: Vec<_> = self.candidates(name).filter(|pattern| pattern.matches(name)).cloned().collect();
        found.sort_unstable();
        found.dedup();
        found
    }

    fn candidates(&self, name: &str) -> impl Iterator<Item = &NamePattern> {
        let name = name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase();
        let ends = name.match_indices('.').map(|(at, _)| &name[at + 1..]).chain([&*name, ""]);
        ends.filter_map(|end| self.by_end.get(end)).collect::<Vec<_>>().into_iter().flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_meets_only_the_patterns_that_end_like_it() {
        let few = ["*", "a.org", "*.org", "**.org", "*.a.org", "w*.a.org", "www.*.org", "www.a.*", "org", "b*"];
        let many = (0..10_000).map(|at| format!("*.d{at}.org"));
        let patterns =
            Patterns::new(few.map(str::to_owned).into_iter().chain(many).flat_map(|it| it.parse()).collect());
        for name in ["org", "a.org.", "WWW.A.ORG", "x.y.a.org", "www.d7.org", "b", "www.a.net", ""] {
            let expected: Vec<_> = patterns.all.iter().filter(|pattern| pattern.matches(name)).cloned().collect();
            assert_eq!(patterns.matching(name), expected, "{name}");
            assert!(patterns.candidates(name).count() <= few.len(), "{name}");
        }
    }
}
