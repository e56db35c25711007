//! The cache with its clock, its table and its file, shared by the proxy, the driver and the API.

use std::collections::HashSet;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Instant, UNIX_EPOCH};

use model::{EndpointId, NamePattern};
use parking_lot::Mutex;
use statedb::{Reader, Writer};
use tables::{FqdnAddress, PolicyRule};

use crate::cache::Cache;
use crate::message::Resolved;
use crate::{CacheOptions, Lookup, cache_file};

/// The names that pods have resolved. It is the only writer of table `fqdn-addresses`.
#[derive(Clone)]
pub struct Names(Arc<Shared>);

struct Shared {
    guarded: Mutex<Guarded>,
    rules: Reader<PolicyRule>,
    table: Writer<FqdnAddress>,
    /// Locked while it is written.
    file: Mutex<PathBuf>,
    /// The time of day is read once, so that setting the host's clock expires nothing.
    started: (Instant, u64),
}

struct Guarded {
    cache: Cache,
    /// The revision of `policy-rules` whose patterns the cache has.
    rules_revision: Option<u64>,
    is_unsaved: bool,
}

// === impl Names ===

impl Names {
    /// Starts with what an earlier agent saved in `file`. [`crate::run_cache`] keeps it current.
    pub fn restore(
        options: CacheOptions,
        file: PathBuf,
        rules: Reader<PolicyRule>,
        table: Writer<FqdnAddress>,
    ) -> Self {
        let now = runtime::wall().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
        let mut cache = Cache::new(options);
        match cache_file::load(&file) {
            Ok(lookups) => lookups.iter().for_each(|lookup| cache.restore(now, lookup)),
            Err(error) => tracing::error!(
                error = runtime::chain(&error),
                "cannot use the saved DNS cache: pods reach names again once they have resolved them anew"
            ),
        }
        let guarded = Mutex::new(Guarded { cache, rules_revision: None, is_unsaved: false });
        Self(Arc::new(Shared { guarded, rules, table, file: Mutex::new(file), started: (runtime::now(), now) }))
    }

    /// By endpoint, name and address.
    pub fn lookups(&self) -> Vec<Lookup> {
        self.0.guarded.lock().cache.lookups().collect()
    }

    /// Removes the names that match, or all. Flows to their addresses are cut. Returns how many lookups went.
    pub fn forget(&self, pattern: Option<&NamePattern>) -> usize {
        self.change(|cache, _| cache.forget(pattern))
    }

    /// Writes the file if the cache has changed. It blocks until the disk has it.
    pub fn save(&self) {
        let file = self.0.file.lock();
        if !std::mem::take(&mut self.0.guarded.lock().is_unsaved) {
            return;
        }
        if let Err(error) = cache_file::save(&file, &self.lookups()) {
            self.0.guarded.lock().is_unsaved = true;
            tracing::error!(
                error = runtime::chain(&error),
                "cannot save the DNS cache: a restart would lose its latest names"
            );
        }
    }

    /// Notes an answer. Returns the `toFQDNs` patterns that its name matches.
    pub(crate) fn learn(&self, endpoint: EndpointId, name: &str, found: &[Resolved]) -> Arc<[NamePattern]> {
        // The query may be faster than the driver, and its answer must be held for a new policy too.
        self.follow_rules();
        self.change(|cache, now| cache.learn(now, endpoint, name, found))
    }

    pub(crate) fn follow_rules(&self) {
        let mut guarded = self.0.guarded.lock();
        let rules = self.0.rules.snapshot();
        if guarded.rules_revision.replace(rules.revision()) != Some(rules.revision()) {
            guarded.cache.set_patterns(rules.iter().flat_map(|row| row.rule.name_patterns()).cloned().collect());
            self.publish(&mut guarded.cache);
        }
    }

    pub(crate) fn is_sweep_due(&self) -> bool {
        self.0.guarded.lock().cache.is_sweep_due(self.now())
    }

    pub(crate) fn sweep(&self, in_use: &HashSet<IpAddr>) -> usize {
        self.change(|cache, now| cache.sweep(now, in_use))
    }

    pub(crate) fn patterns(&self) -> usize {
        self.0.guarded.lock().cache.patterns()
    }

    pub(crate) fn rules(&self) -> &Reader<PolicyRule> {
        &self.0.rules
    }

    pub(crate) fn table(&self) -> &Writer<FqdnAddress> {
        &self.0.table
    }

    /// Seconds since 1970.
    pub(crate) fn now(&self) -> u64 {
        let (instant, secs) = self.0.started;
        secs + runtime::now().saturating_duration_since(instant).as_secs()
    }

    fn change<T>(&self, change: impl FnOnce(&mut Cache, u64) -> T) -> T {
        let mut guarded = self.0.guarded.lock();
        let result = change(&mut guarded.cache, self.now());
        guarded.is_unsaved = true;
        self.publish(&mut guarded.cache);
        result
    }

    /// Called under the lock, so the table gets changes in their order.
    fn publish(&self, cache: &mut Cache) {
        let changes = cache.take_changes();
        if changes.is_empty() {
            return;
        }
        self.0.table.write(|txn| {
            for (address, patterns) in changes {
                if patterns.is_empty() {
                    txn.delete(&address);
                } else {
                    txn.upsert(FqdnAddress { address, patterns: patterns.into() });
                }
            }
        });
    }
}
