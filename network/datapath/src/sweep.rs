//! Deletes rows from a map of flows, which the programs write at the same time.

use crate::{
    MapId,
    kernel::{Kernel, KernelError, Pair},
};

/// Rows that are read again and deleted together. The kernel cannot delete on a condition, so a row that is renewed within
/// these few microseconds is still lost.
const AT_ONCE: usize = 16;

/// The keys of a map after a sweep.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Swept {
    pub(crate) kept: Vec<Vec<u8>>,
    pub(crate) deleted: Vec<Vec<u8>>,
}

/// Deletes the rows for whose key and value `is_over` holds.
pub(crate) fn sweep(
    kernel: &mut impl Kernel,
    map: MapId,
    is_over: impl Fn(&[u8], &[u8]) -> bool,
) -> Result<Swept, KernelError> {
    let rows = kernel.dump(map)?;
    sweep_rows(kernel, map, rows, is_over)
}

/// Reading a large map takes long enough for new flows to reuse the tuples of old ones. So each of its `rows` is read again
/// right before it is deleted.
fn sweep_rows(
    kernel: &mut impl Kernel,
    map: MapId,
    rows: Vec<Pair>,
    is_over: impl Fn(&[u8], &[u8]) -> bool,
) -> Result<Swept, KernelError> {
    let mut swept = Swept::default();
    let mut candidates = Vec::new();
    for (key, value) in rows {
        if is_over(&key, &value) { candidates.push(key) } else { swept.kept.push(key) }
    }
    for keys in candidates.chunks_mut(AT_ONCE) {
        let first = swept.deleted.len();
        for key in keys.iter_mut().map(std::mem::take) {
            let is_renewed = kernel.lookup(map, &key)?.is_some_and(|value| !is_over(&key, &value));
            if is_renewed { swept.kept.push(key) } else { swept.deleted.push(key) }
        }
        kernel.delete(map, &swept.deleted[first..])?;
    }
    Ok(swept)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel::fake::Fake;

    /// Regression: the new connection lost its translation, and the node answered its backend with a reset.
    #[test]
    fn a_row_that_is_renewed_while_the_map_is_read_stays() {
        let map = MapId::Nat4;
        let key = |byte| vec![byte; map.key_len()];
        let row = |byte, lifetime| (key(byte), vec![lifetime; map.value_len()]);
        let mut kernel = Fake::default();
        kernel.update(map, &[row(1, 0), row(2, 0)]).unwrap();
        let read = kernel.dump(map).unwrap();
        kernel.update(map, &[row(2, 9)]).unwrap();
        let swept = sweep_rows(&mut kernel, map, read, |_, value| value[0] == 0).unwrap();
        assert_eq!(swept, Swept { kept: vec![key(2)], deleted: vec![key(1)] });
        assert_eq!(kernel.dump(map).unwrap(), [row(2, 9)]);
    }
}
