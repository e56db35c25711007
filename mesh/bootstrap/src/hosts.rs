//! `pki/hosts`: the hosts that the cluster admitted, one per line. The store's users are derived from it, so that a
//! store that is restored empty or from an old snapshot does not lock hosts out.
//!
//! ```text
//! a1
//! a2 revoked      its certificate is good for years, so nobody may join by this name again
//! ```

use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs::File;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use model::NodeName;

use crate::files;

const HEAD: &str = "# Hosts with a certificate of this cluster, each of which is a user of its store.\n\
                    # `causeway join` adds them, and `causeway token --revoke HOST` shuts them out.\n";

const REVOKED: &str = "revoked";

/// The hosts, and whether each may use the store (false: revoked).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Hosts(BTreeMap<NodeName, bool>);

// === impl Hosts ===

impl Hosts {
    /// Reads the hosts of the cluster whose authority is in this folder.
    pub(crate) fn read(pki: &Path) -> Result<Self> {
        let path = place(pki);
        let text = files::read(&path)?.unwrap_or_default();
        Self::parse(&text).with_context(|| format!("understand {}", path.display()))
    }

    /// Reads, changes and writes the file under a lock.
    pub(crate) fn change<T>(pki: &Path, change: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        locked(pki, || {
            let before = Self::read(pki)?;
            let mut hosts = before.clone();
            let changed = change(&mut hosts)?;
            if hosts != before {
                files::write(&place(pki), &hosts.text(), files::PUBLIC)?;
            }
            Ok(changed)
        })
    }

    /// These hosts, changed in the way that leads from `before` to `after`.
    pub(crate) fn with_changes(mut self, before: &Self, after: &Self) -> Self {
        self.0.retain(|host, _| after.0.contains_key(host) || !before.0.contains_key(host));
        for (host, is_in) in after.0.iter().filter(|(host, is_in)| before.0.get(*host) != Some(is_in)) {
            // A host that joins here while another server revokes its name stays out.
            let is_revoked = !before.0.contains_key(host) && self.0.get(host) == Some(&false);
            self.0.insert(host.clone(), *is_in && !is_revoked);
        }
        self
    }

    /// Whether each host that `other` admits has a line here.
    pub(crate) fn has_all_admitted_of(&self, other: &Self) -> bool {
        other.those(true).all(|host| self.0.contains_key(host))
    }

    /// Admits a host.
    ///
    /// # Errors
    ///
    /// When the host was revoked.
    pub(crate) fn admit(&mut self, host: &NodeName) -> Result<()> {
        let is_in = *self.0.entry(host.clone()).or_insert(true);
        ensure!(
            is_in,
            "host {host} was removed from the cluster, and its old certificate would be valid again: rename this \
             machine, or delete the line of {host} from pki/hosts on the first host if nobody else has that \
             certificate"
        );
        Ok(())
    }

    /// Revokes a host.
    ///
    /// # Errors
    ///
    /// When the host was never admitted.
    pub(crate) fn revoke(&mut self, host: &NodeName) -> Result<()> {
        let is_known = self.0.contains_key(host);
        ensure!(is_known, "no host {host} has joined; hosts are: {}", self.names(true));
        self.0.insert(host.clone(), false);
        Ok(())
    }

    /// The admitted hosts, or the revoked ones.
    pub(crate) fn those(&self, admitted: bool) -> impl Iterator<Item = &NodeName> {
        self.0.iter().filter(move |(_, is_in)| **is_in == admitted).map(|(host, _)| host)
    }

    fn names(&self, admitted: bool) -> String {
        self.those(admitted).map(NodeName::as_str).collect::<Vec<_>>().join(", ")
    }

    pub(crate) fn parse(text: &str) -> Result<Self> {
        let mut hosts = BTreeMap::new();
        for (at, line) in text.lines().enumerate() {
            let mut words = line.split('#').next().unwrap_or_default().split_whitespace();
            let Some(name) = words.next() else { continue };
            let within = || format!("line {}: {line:?}", at + 1);
            let standing = words.next();
            ensure!(
                standing.is_none_or(|word| word == REVOKED) && words.next().is_none(),
                "{}: behind a host's name stands nothing, or the word {REVOKED}",
                within()
            );
            // A name that somebody adds once more stays revoked.
            *hosts.entry(NodeName::try_new(name).with_context(within)?).or_insert(true) &= standing.is_none();
        }
        Ok(Self(hosts))
    }

    pub(crate) fn text(&self) -> String {
        let mut text = HEAD.to_owned();
        for (host, is_in) in &self.0 {
            let line = if *is_in { writeln!(text, "{host}") } else { writeln!(text, "{host} {REVOKED}") };
            line.expect("a string takes any text");
        }
        text
    }
}

/// Runs `work` while no other process changes the file.
pub(crate) fn locked<T>(pki: &Path, work: impl FnOnce() -> Result<T>) -> Result<T> {
    let authority = pki.join("ca.crt");
    let lock = File::open(&authority).and_then(|file| file.lock().map(|()| file));
    let _lock = lock.with_context(|| format!("lock {}", authority.display()))?;
    work()
}

/// Lists the users of the revoked hosts for the store, which refuses them also while it has no users, or those of an old snapshot.
pub(crate) fn tell_store_of_revoked(pki: &Path) -> Result<()> {
    if !place(pki).exists() {
        return Ok(());
    }
    let file = pki.join("ca.revoked");
    let users: String = Hosts::read(pki)?.those(false).map(|host| crate::accounts::user(host) + "\n").collect();
    if files::read(&file)?.unwrap_or_default() == users { Ok(()) } else { files::write(&file, &users, files::PUBLIC) }
}

/// Path of the file.
pub(crate) fn place(pki: &Path) -> PathBuf {
    pki.join("hosts")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(name: &str) -> NodeName {
        name.parse().unwrap()
    }

    #[test]
    fn a_host_that_was_shut_out_does_not_come_back_by_its_name() {
        let folder = tempfile::tempdir().unwrap();
        files::write(&folder.path().join("ca.crt"), "", files::PUBLIC).unwrap();
        let change = |change: &dyn Fn(&mut Hosts) -> Result<()>| Hosts::change(folder.path(), change);
        for name in ["a2", "a1", "a2"] {
            change(&|hosts| hosts.admit(&host(name))).unwrap();
        }
        change(&|hosts| hosts.revoke(&host("a2"))).unwrap();
        assert_eq!(files::read(&place(folder.path())).unwrap().unwrap(), format!("{HEAD}a1\na2 revoked\n"));
        let error = change(&|hosts| hosts.admit(&host("a2"))).unwrap_err().to_string();
        assert!(error.contains("rename this machine"), "{error}");
        let error = change(&|hosts| hosts.revoke(&host("a3"))).unwrap_err().to_string();
        assert_eq!(error, "no host a3 has joined; hosts are: a1");
    }

    #[test]
    fn lines_that_a_person_wrote_are_understood_or_named() {
        let hosts = Hosts::parse("# all of them\n\n  a1  # the first\na2 revoked\r\na2\n").unwrap();
        assert_eq!((hosts.names(true), hosts.names(false)), ("a1".to_owned(), "a2".to_owned()));
        for bad in ["a1\na2 gone", "a1\na2 revoked too", "a1\na/2"] {
            let error = format!("{:#}", Hosts::parse(bad).unwrap_err());
            assert!(error.contains("line 2"), "{error}");
        }
    }
}
