//! What needs `unsafe`: the settings of the allocator, and the environment.

#[cfg(feature = "jemalloc")]
mod allocator;
pub(crate) mod environment;
