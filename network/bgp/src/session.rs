//! The session with one peer.

mod core;
mod driver;
mod received;
mod socket;

pub(crate) use self::core::Stop;
pub(crate) use self::driver::{Shared, run};
