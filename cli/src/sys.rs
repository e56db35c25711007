//! Symbols for the linker: the settings of the allocator.

#[cfg(feature = "jemalloc")]
mod allocator;
