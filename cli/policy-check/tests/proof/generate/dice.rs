//! Random choices.

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

pub(crate) struct Dice(StdRng);

impl Dice {
    pub(crate) fn new(seed: u64) -> Self {
        Self(StdRng::seed_from_u64(seed))
    }

    /// Both bounds are included.
    pub(crate) fn between(&mut self, least: usize, most: usize) -> usize {
        self.0.random_range(least..=most)
    }

    pub(crate) fn one_in(&mut self, count: usize) -> bool {
        self.between(1, count) == 1
    }

    pub(crate) fn pick<T: Clone>(&mut self, from: &[T]) -> T {
        from.choose(&mut self.0).unwrap().clone()
    }

    pub(crate) fn weighted<T: Clone>(&mut self, from: &[(u32, T)]) -> T {
        from.choose_weighted(&mut self.0, |(weight, _)| *weight).unwrap().1.clone()
    }

    /// At least one and at most `most` different elements.
    pub(crate) fn some<T: Clone>(&mut self, most: usize, from: &[T]) -> Vec<T> {
        let count = self.between(1, most);
        from.sample(&mut self.0, count).cloned().collect()
    }

    /// At least one and at most `most` results of `make`.
    pub(crate) fn several<T>(&mut self, most: usize, mut make: impl FnMut(&mut Self) -> T) -> Vec<T> {
        (0..self.between(1, most)).map(|_| make(self)).collect()
    }
}
