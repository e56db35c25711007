//! The kernel behind a directory of pins.

use super::{
    Kernel, KernelError, Pair, Result,
    generations::{self, Generations},
    retry::{self, Retries, retry, retry_batch},
};
use crate::{
    Journal, MapId,
    attach::{Attacher, Attachment, Place},
    old_conntrack, pins, return_path,
    sys::{self, Hook},
};
use ebpf_abi::{ConfigCell, Plain, maps};
use std::{
    collections::HashMap,
    io,
    os::fd::OwnedFd,
    path::{Path, PathBuf},
    sync::Arc,
};

/// Elements written or deleted by one call. More would hardly lower the cost of each.
const BATCH: usize = 1024;

/// Maps opened by their pins, policy sets by their ids, programs where they were loaded.
pub struct Pinned {
    root: PathBuf,
    maps: HashMap<MapId, OwnedFd>,
    programs: Option<PodPrograms>,
    attacher: Attacher,
    journal: Journal,
    policy_max: u32,
    generations: Option<Generations>,
}

/// The programs that every pod interface gets.
#[derive(Clone)]
pub(crate) struct PodPrograms {
    pub(crate) ingress: Arc<OwnedFd>,
    pub(crate) egress: Arc<OwnedFd>,
}

impl Pinned {
    /// Opens the maps below `root` as they come; enough for dumps. Nothing can be attached.
    #[must_use]
    pub fn new(root: &Path) -> Self {
        Self {
            root: root.to_owned(),
            maps: HashMap::new(),
            programs: None,
            attacher: Attacher::new(root, Attachment::Tcx),
            journal: Journal::default(),
            policy_max: maps::POLICY_SET.max_entries,
            generations: None,
        }
    }

    pub(crate) fn with_programs(root: &Path, programs: PodPrograms, attacher: Attacher, policy_max: u32) -> Self {
        Self { programs: Some(programs), attacher, policy_max, ..Self::new(root) }
    }

    /// Notes every write in this journal from now on.
    #[must_use]
    pub fn with_journal(mut self, journal: Journal) -> Self {
        self.journal = journal;
        self
    }

    /// The map's descriptor. `None`: a policy set that does not exist.
    fn open(&mut self, map: MapId) -> Result<Option<&OwnedFd>> {
        if !self.maps.contains_key(&map) {
            let failed = |source: io::Error| KernelError::Open { map, source };
            let fd = if let MapId::PolicySet(set) = map {
                let outer = self.require(MapId::Policy)?;
                let Some(id) = sys::lookup_elem(outer, set.as_bytes(), 4).map_err(failed)? else { return Ok(None) };
                sys::map_by_id(u32::from_bytes(&id).unwrap_or_default()).map_err(failed)?
            } else {
                match (sys::object_get(&pins::map(&self.root, map.spec())), old_conntrack::single_pin(&self.root, map))
                {
                    // A new command beside an agent that has not been restarted yet: one map has the flows of both.
                    (Err(_), Some((pin, true))) => sys::object_get(&pin).map_err(failed)?,
                    (Err(_), Some((_, false))) => return Ok(None),
                    (opened, _) => opened.map_err(failed)?,
                }
            };
            self.maps.insert(map, fd);
        }
        Ok(self.maps.get(&map))
    }

    fn require(&mut self, map: MapId) -> Result<&OwnedFd> {
        self.open(map)?.ok_or_else(|| KernelError::Open { map, source: io::Error::from_raw_os_error(libc::ENOENT) })
    }
}

impl Pinned {
    fn write(&mut self, map: MapId, rows: &[Pair]) -> Result<()> {
        let fd = self.require(map)?;
        for chunk in rows.chunks(BATCH) {
            let written = retry_batch(chunk.len(), |from| {
                let rest = chunk.get(from..).unwrap_or_default();
                let keys: Vec<u8> = rest.iter().flat_map(|(key, _)| key.iter().copied()).collect();
                let values: Vec<u8> = rest.iter().flat_map(|(_, value)| value.iter().copied()).collect();
                sys::update_batch(fd, &keys, &values, rest.len() as u32)
            });
            written.map_err(|source| match source.raw_os_error() {
                // What a trie says, and what a hash says.
                Some(libc::ENOSPC | libc::E2BIG) => KernelError::Full { map },
                _ => KernelError::Map { operation: "update", map, count: chunk.len(), source },
            })?;
        }
        Ok(())
    }

    fn erase(&mut self, map: MapId, keys: &[Vec<u8>]) -> Result<()> {
        let Some(fd) = self.open(map)? else { return Ok(()) };
        let failed = |source| KernelError::Map { operation: "delete", map, count: keys.len(), source };
        for chunk in keys.chunks(BATCH) {
            let (mut rest, mut retries) = (chunk, Retries::new());
            while !rest.is_empty() {
                let flat: Vec<u8> = rest.iter().flatten().copied().collect();
                match sys::delete_batch(fd, &flat, rest.len() as u32) {
                    Ok(()) => break,
                    // The batch stops at a key that is not there: step over it.
                    Err((done, error)) if error.raw_os_error() == Some(libc::ENOENT) => {
                        rest = rest.get(done + 1..).unwrap_or_default();
                    }
                    Err((done, error)) if retries.allows(&error) => {
                        rest = rest.get(retry::progress(done, rest.len())..).unwrap_or_default();
                    }
                    Err((_, source)) => return Err(failed(source)),
                }
            }
        }
        Ok(())
    }

    /// Makes remembered verdicts stale. After the rows: a program reads the number before them.
    fn raise_policy_revision(&mut self, map: MapId) -> Result<()> {
        if !matches!(map, MapId::PolicySet(_)) {
            return Ok(());
        }
        let failed = |source| KernelError::Map { operation: "update", map: MapId::Config, count: 1, source };
        let config = self.require(MapId::Config)?;
        let cell = (ConfigCell::PolicyRevision as u32).as_bytes().to_vec();
        let value = sys::lookup_elem(config, &cell, 8).map_err(failed)?.unwrap_or_default();
        let next = u64::from_bytes(&value).unwrap_or_default().wrapping_add(1);
        sys::update_elem(config, &cell, next.as_bytes()).map_err(failed)
    }

    /// Makes cached decisions stale. After the policy revision, because they may be made from remembered verdicts.
    fn note_changed<'a>(&mut self, map: MapId, keys: impl Iterator<Item = &'a [u8]>) -> Result<()> {
        if self.generations.is_none() {
            let opened = Generations::open(&self.root);
            self.generations = opened.map_err(|source| KernelError::Open { map: MapId::Generations, source })?;
        }
        if let Some(counters) = &self.generations {
            counters.increment(keys.filter_map(|key| generations::of_row(map, key)));
        }
        Ok(())
    }
}

impl Kernel for Pinned {
    fn update(&mut self, map: MapId, rows: &[Pair]) -> Result<()> {
        // Also after a failure: some rows may be written.
        let written = self.write(map, rows);
        self.journal.updated(map, rows, written.as_ref().err().map(ToString::to_string));
        self.raise_policy_revision(map)?;
        self.note_changed(map, rows.iter().map(|(key, _)| key.as_slice()))?;
        written
    }

    fn delete(&mut self, map: MapId, keys: &[Vec<u8>]) -> Result<()> {
        let erased = self.erase(map, keys);
        self.journal.deleted(map, keys, erased.as_ref().err().map(ToString::to_string));
        self.raise_policy_revision(map)?;
        self.note_changed(map, keys.iter().map(Vec::as_slice))?;
        erased
    }

    fn lookup(&mut self, map: MapId, key: &[u8]) -> Result<Option<Vec<u8>>> {
        let Some(fd) = self.open(map)? else { return Ok(None) };
        sys::lookup_elem(fd, key, map.value_len()).map_err(|source| KernelError::Map {
            operation: "look up",
            map,
            count: 1,
            source,
        })
    }

    fn dump(&mut self, map: MapId) -> Result<Vec<Pair>> {
        let Some(fd) = self.open(map)? else { return Ok(Vec::new()) };
        sys::dump(fd, map.key_len(), map.value_len()).map_err(|source| KernelError::Map {
            operation: "dump",
            map,
            count: 0,
            source,
        })
    }

    fn create_set(&mut self, set: u32) -> Result<()> {
        let map = MapId::PolicySet(set);
        if self.open(map)?.is_some() {
            return Ok(());
        }
        let failed = |source: io::Error| KernelError::Map { operation: "create", map, count: 0, source };
        let spec = &maps::POLICY_SET;
        let max = self.policy_max;
        let make = || sys::create_map(spec.kind as u32, spec.key, spec.value, max, spec.flags);
        let fd = retry(make).map_err(failed)?;
        let value = std::os::fd::AsRawFd::as_raw_fd(&fd);
        let outer = self.require(MapId::Policy)?;
        retry(|| sys::update_elem(outer, set.as_bytes(), &value.to_ne_bytes())).map_err(|source| {
            match source.raw_os_error() {
                Some(libc::ENOSPC | libc::E2BIG) => KernelError::Full { map: MapId::Policy },
                _ => failed(source),
            }
        })?;
        self.maps.insert(map, fd);
        Ok(())
    }

    fn drop_set(&mut self, set: u32) -> Result<()> {
        self.maps.remove(&MapId::PolicySet(set));
        let outer = self.require(MapId::Policy)?;
        sys::delete_elem(outer, set.as_bytes()).map(drop).map_err(|source| KernelError::Map {
            operation: "drop",
            map: MapId::PolicySet(set),
            count: 1,
            source,
        })?;
        self.raise_policy_revision(MapId::PolicySet(set))?;
        self.note_changed(MapId::Policy, std::iter::once(set.as_bytes()))
    }

    fn policy_max(&self) -> u32 {
        self.policy_max
    }

    fn sets(&mut self) -> Result<Vec<u32>> {
        Ok(self.dump(MapId::Policy)?.into_iter().filter_map(|(key, _)| u32::from_bytes(&key)).collect())
    }

    fn attach(&mut self, interface: &str, ifindex: u32) -> Result<()> {
        let failed = |source| KernelError::Program { operation: "attach", interface: interface.to_owned(), source };
        let Some(programs) = self.programs.clone() else {
            return Err(failed(io::Error::other("the programs are not loaded here")));
        };
        // Egress first: once the pod can send, its own filter must be there for the answers.
        for (hook, program) in [(Hook::Egress, &programs.egress), (Hook::Ingress, &programs.ingress)] {
            let place = Place { interface: interface.to_owned(), ifindex, hook };
            self.attacher.put(&place, program).map_err(failed)?;
        }
        // udev may have turned it on before anybody here knew of the device.
        if let Err(error) = return_path::open(interface) {
            tracing::warn!(interface, %error, "rp_filter may drop packets of this pod");
        }
        Ok(())
    }

    fn detach(&mut self, interface: &str) -> Result<()> {
        self.attacher.take(interface).map_err(|source| KernelError::Program {
            operation: "detach",
            interface: interface.to_owned(),
            source,
        })
    }

    fn attached(&mut self) -> Result<Vec<String>> {
        let places = self.attacher.pods().map_err(|source| KernelError::Program {
            operation: "list",
            interface: self.root.display().to_string(),
            source,
        })?;
        let mut interfaces: Vec<String> = places.into_iter().map(|place| place.interface).collect();
        interfaces.dedup();
        Ok(interfaces)
    }
}

impl Pinned {
    /// How many rows a map holds at most, as the kernel has it.
    ///
    /// # Errors
    /// [`KernelError::Open`].
    pub fn capacity(&mut self, map: MapId) -> Result<u32> {
        let info = sys::map_info(self.require(map)?);
        Ok(info.map_err(|source| KernelError::Open { map, source })?.max_entries)
    }

    /// A row of a per-CPU map, one value a CPU.
    ///
    /// # Errors
    /// As [`Kernel::lookup`].
    pub fn per_cpu(&mut self, map: MapId, key: &[u8]) -> Result<Vec<Vec<u8>>> {
        let failed = |source| KernelError::Map { operation: "look up", map, count: 1, source };
        let cpus = aya::util::nr_cpus().map_err(|(_, source)| failed(source))?;
        let fd = self.require(map)?;
        sys::lookup_per_cpu(fd, key, map.value_len(), cpus.get() as usize).map_err(failed)
    }
}
