//! Where a program is attached.

use crate::sys::Hook;

/// An interface's side that has a program of ours.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    pub(crate) interface: String,
    pub(crate) ifindex: u32,
    pub(crate) hook: Hook,
}
