//! A slab allocator for keys and values: chunks of slots of equal size.
//!
//! Each piece is stored in the smallest size class that fits. A freed slot is reused for the next piece of similar
//! length, and nothing ever moves. Pieces above the largest class get their own allocation.

/// Location of a piece: its class, its length unless it has an allocation of its own, and its slot. It also has two flags for its owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(Rust, packed(4))]
pub(crate) struct Handle(u64);

#[derive(Clone, Copy)]
pub(crate) enum Flag {
    First = 0,
    Second = 1,
}

/// Size classes grow by 16 bytes up to here, above it by an eighth, so at most an eighth of a slot is wasted.
const FINE: usize = 256;
const LARGEST: usize = 32 << 10;
/// Large enough for many small slots, and small enough that a class with a single piece costs little.
const CHUNK: usize = 64 << 10;
/// All sizes are multiples of this.
pub(super) const GRAIN: usize = 16;
const GRAINS_PER_CHUNK: usize = CHUNK / GRAIN;
const CLASS_SHIFT: u32 = 56;
const LEN_SHIFT: u32 = 40;
const FLAG_SHIFT: u32 = 38;
const OWN: u8 = u8::MAX;

#[derive(Debug)]
struct Class {
    size: usize,
    chunks: Vec<Box<[u8]>>,
    /// The first slot that has never been used.
    unused: u64,
    free: Vec<u64>,
}

#[derive(Debug)]
pub(crate) struct BytesSlab {
    classes: Vec<Class>,
    own: Vec<Box<[u8]>>,
    own_free: Vec<u64>,
}

// === impl BytesSlab ===

impl BytesSlab {
    pub(crate) fn new() -> Self {
        let mut classes = Vec::new();
        let mut size = GRAIN;
        while size <= LARGEST {
            classes.push(Class { size, chunks: Vec::new(), unused: 0, free: Vec::new() });
            size += if size < FINE { GRAIN } else { (size / 8).next_multiple_of(GRAIN) };
        }
        Self { classes, own: Vec::new(), own_free: Vec::new() }
    }

    /// The piece is `head` followed by `rest`.
    pub(crate) fn insert(&mut self, head: &[u8], rest: &[u8]) -> Handle {
        let len = head.len() + rest.len();
        let class = self.class_of(len);
        if class == OWN {
            let piece = [head, rest].concat();
            let slot = match self.own_free.pop() {
                Some(slot) => {
                    self.own[slot as usize] = piece.into();
                    slot
                }
                None => {
                    self.own.push(piece.into());
                    self.own.len() as u64 - 1
                }
            };
            return Handle(u64::from(OWN) << CLASS_SHIFT | slot);
        }
        let (slot, place) = self.classes[usize::from(class)].take();
        place[..head.len()].copy_from_slice(head);
        place[head.len()..len].copy_from_slice(rest);
        Handle(u64::from(class) << CLASS_SHIFT | (len as u64) << LEN_SHIFT | slot)
    }

    pub(crate) fn get(&self, handle: Handle) -> &[u8] {
        let (class, slot) = handle.parts();
        if class == OWN {
            return &self.own[slot as usize];
        }
        let (chunk, start) = locate(slot);
        &self.classes[usize::from(class)].chunks[chunk][start..start + handle.len()]
    }

    pub(crate) fn remove(&mut self, handle: Handle) {
        let (class, slot) = handle.parts();
        if class == OWN {
            self.own[slot as usize] = Box::default();
            self.own_free.push(slot);
        } else {
            self.classes[usize::from(class)].free.push(slot);
        }
    }

    /// Accounted bytes for a piece of this length.
    pub(crate) fn cost(&self, len: usize) -> u64 {
        let class = self.class_of(len);
        if class == OWN { len as u64 } else { self.classes[usize::from(class)].size as u64 }
    }

    fn class_of(&self, len: usize) -> u8 {
        let class = self.classes.partition_point(|class| class.size < len);
        if class == self.classes.len() { OWN } else { class as u8 }
    }
}

// === impl Class ===

impl Class {
    fn take(&mut self) -> (u64, &mut [u8]) {
        let slot = self.free.pop().unwrap_or_else(|| self.take_unused());
        let (chunk, start) = locate(slot);
        (slot, &mut self.chunks[chunk][start..start + self.size])
    }

    fn take_unused(&mut self) -> u64 {
        let (chunk, start) = locate(self.unused);
        if self.chunks.get(chunk).is_none_or(|chunk| start + self.size > chunk.len()) {
            self.unused = (self.chunks.len() * GRAINS_PER_CHUNK) as u64;
            self.chunks.push(vec![0; CHUNK / self.size * self.size].into());
        }
        let slot = self.unused;
        self.unused += (self.size / GRAIN) as u64;
        slot
    }
}

/// The chunk of a slot, and its first byte there. Slots count grains, so that this needs no division: every comparison of keys calls it.
fn locate(slot: u64) -> (usize, usize) {
    (slot as usize / GRAINS_PER_CHUNK, slot as usize % GRAINS_PER_CHUNK * GRAIN)
}

// === impl Handle ===

impl Handle {
    pub(crate) fn with(self, flag: Flag, is_set: bool) -> Self {
        let shift = FLAG_SHIFT + flag as u32;
        Self(self.0 & !(1 << shift) | u64::from(is_set) << shift)
    }

    pub(crate) fn has(self, flag: Flag) -> bool {
        self.0 >> (FLAG_SHIFT + flag as u32) & 1 == 1
    }

    fn parts(self) -> (u8, u64) {
        ((self.0 >> CLASS_SHIFT) as u8, self.0 & ((1 << FLAG_SHIFT) - 1))
    }

    fn len(self) -> usize {
        usize::from((self.0 >> LEN_SHIFT) as u16)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_length_comes_back_and_freed_slots_are_reused() {
        let mut slab = BytesSlab::new();
        let piece = |len: usize| (0..len).map(|i| (i * 7 + len) as u8).collect::<Vec<_>>();
        // The repeated ones fill several chunks, exactly and with a rest.
        let repeated = [256, 4096].into_iter().cycle().take(1_200);
        let lengths: Vec<usize> = (0..700).chain(repeated).chain([32 << 10, (32 << 10) + 1, 1 << 20]).collect();
        let mut unused = Vec::new();
        for _ in 0..2 {
            let mut insert = |len: usize| {
                let piece = piece(len);
                let (head, rest) = piece.split_at(len / 3);
                slab.insert(head, rest).with(Flag::First, true).with(Flag::Second, true)
            };
            let handles: Vec<Handle> = lengths.iter().map(|len| insert(*len)).collect();
            for (len, handle) in lengths.iter().zip(&handles) {
                assert_eq!(slab.get(*handle), piece(*len), "length {len}");
            }
            handles.into_iter().for_each(|handle| slab.remove(handle));
            unused.push(Vec::from_iter(slab.classes.iter().map(|class| class.unused)));
        }
        assert_eq!(slab.own.len(), slab.own_free.len());
        assert!(!slab.own.is_empty(), "the largest have allocations of their own");
        assert_eq!(unused[0], unused[1], "the second round has taken new slots");
    }
}
