//! Whose objects the owner of a namespace may use.

/// Whether an object of the namespace `from` may use a Secret or Service of the namespace `to`. Every reference that can name another
/// namespace is checked here. An object without a namespace is an administrator's.
pub fn may_refer(from: &str, to: &str, is_granted: impl FnOnce() -> bool) -> bool {
    from.is_empty() || from == to || is_granted()
}
