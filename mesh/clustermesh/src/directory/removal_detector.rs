//! Decides whether a missing client file means that the user removed the cluster.
//!
//! It does not while an editor replaces the file, nor when a volume was unmounted or mounted again: then another directory is at
//! the path, which may be empty or not yet filled.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use model::ClusterName;

use super::Directory;

/// A file must be missing for this long: an editor may be about to write it again.
const REWRITTEN: Duration = Duration::from_secs(1);

/// How long a new directory at the path may take to be filled.
const FILLED: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(crate) struct RemovalDetector {
    place: Option<(u64, u64)>,
    /// Until when clusters may be missing because the directory is another one.
    replaced: Option<Instant>,
    /// When each missing cluster is taken for removed.
    missing: BTreeMap<ClusterName, Instant>,
    /// Why missing clusters are not removed, while the directory is a new one.
    problem: Option<String>,
}

// === impl RemovalDetector ===

impl RemovalDetector {
    /// The followed clusters that the user removed.
    pub(crate) fn removed<'a>(
        &mut self,
        now: Instant,
        found: &Directory,
        followed: impl Iterator<Item = &'a ClusterName>,
    ) -> Vec<ClusterName> {
        let is_there = |name: &&ClusterName| found.remotes.contains_key(*name) || found.keep.contains(name);
        let missing: Vec<&ClusterName> = followed.filter(|name| !is_there(name)).collect();
        let is_empty = found.remotes.is_empty() && found.keep.is_empty();
        let is_another = self.place.replace(found.place).is_some_and(|before| before != found.place);
        // Counted anew from the first file on.
        if is_another || is_empty && self.replaced.is_some() {
            self.replaced = Some(now + FILLED);
        }
        self.replaced.take_if(|until| missing.is_empty() || *until <= now);
        self.missing.retain(|name, _| missing.contains(&name));
        for name in &missing {
            let at = self.missing.entry((*name).clone()).or_insert(now + REWRITTEN);
            *at = self.replaced.map_or(*at, |until| until.max(*at));
        }
        self.problem = self.replaced.map(|_| {
            let names = missing.iter().map(|name| name.as_str()).collect::<Vec<_>>().join(", ");
            let until =
                if is_empty { "until it has client files, or this process starts anew" } else { "for half a minute" };
            format!(
                "it is another directory than before, without the client files of {names}: they are followed {until}"
            )
        });
        self.missing.extract_if(.., |_, at| *at <= now).map(|(name, _)| name).collect()
    }

    /// When to read again, if nothing changes before.
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.missing.values().min().copied()
    }

    /// What is wrong with the directory.
    pub(crate) fn problem(&self) -> Option<&str> {
        self.problem.as_deref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn directory(place: u64, names: &[&str]) -> Directory {
        let keep = names.iter().map(|name| name.parse().unwrap()).collect();
        Directory { keep, place: (1, place), ..Directory::default() }
    }

    /// Each step: seconds since the start, which directory, its files, and who is removed.
    fn check(steps: &[(u64, u64, &[&str], &[&str])]) {
        let (start, mut removals) = (Instant::now(), RemovalDetector::default());
        let mut followed: Vec<ClusterName> = vec!["north".parse().unwrap(), "west".parse().unwrap()];
        for (secs, place, files, expect) in steps {
            let now = start + Duration::from_secs(*secs);
            let gone = removals.removed(now, &directory(*place, files), followed.iter());
            assert_eq!(gone.iter().map(ClusterName::as_str).collect::<Vec<_>>(), *expect, "after {secs} s");
            followed.retain(|name| !gone.contains(name));
        }
    }

    #[test]
    fn a_cluster_is_removed_with_its_file_and_not_while_that_is_written_anew() {
        check(&[
            (0, 1, &["north", "west"], &[]),
            (9, 1, &["north"], &[]),
            (10, 1, &["north"], &["west"]),
            (20, 1, &[], &[]),
            (21, 1, &["north"], &[]),
            (30, 1, &[], &[]),
            (31, 1, &[], &["north"]),
        ]);
    }

    #[test]
    fn a_directory_that_took_the_place_of_another_one_removes_nothing_before_it_is_filled() {
        check(&[
            (0, 1, &["north", "west"], &[]),
            (10, 2, &[], &[]),
            (3600, 2, &[], &[]),
            (3601, 2, &["north"], &[]),
            (3620, 2, &["north"], &[]),
            (3631, 2, &["north"], &["west"]),
            (3640, 3, &["north"], &[]),
            (3650, 3, &[], &[]),
            (3651, 3, &[], &["north"]),
        ]);
    }
}
