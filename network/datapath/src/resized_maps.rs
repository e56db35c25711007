//! Carries the rows of Services over into maps of another size. Tracked flows name Services and backends by the numbers in
//! these rows, and an agent that found no rows would give out other numbers.

use crate::{
    Config, MapId,
    kernel::{Kernel, KernelError, Pair, Pinned},
    pins, sys,
};

/// The rows of each map that gets another size.
pub(crate) struct ResizedMaps(Vec<(MapId, Vec<Pair>)>);

impl ResizedMaps {
    /// Call it before the pins are removed.
    pub(crate) fn read(config: &Config) -> Result<Self, KernelError> {
        let is_resized = |map: &MapId| {
            let spec = map.spec();
            let info = sys::object_get(&pins::map(&config.bpf_root, spec)).and_then(|fd| sys::map_info(&fd));
            info.is_ok_and(|info| (info.key, info.value) == (spec.key, spec.value) && info.max_entries != config.lb_max)
        };
        let mut kernel = Pinned::new(&config.bpf_root);
        let read = |map| Ok((map, kernel.dump(map)?));
        MapId::OF_SERVICES.into_iter().filter(is_resized).map(read).collect::<Result<_, _>>().map(Self)
    }

    /// What does not fit a smaller map is left to the tables.
    pub(crate) fn write(self, config: &Config) -> Result<(), KernelError> {
        let mut kernel = Pinned::new(&config.bpf_root);
        let mut fitting = self.0.into_iter().filter(|(_, rows)| (1..=config.lb_max as usize).contains(&rows.len()));
        fitting.try_for_each(|(map, rows)| kernel.update(map, &rows))
    }
}
