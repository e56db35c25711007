//! The operations that a reconciler requests.

use crate::RowRef;

/// One operation on the outside world.
#[derive(Debug, Clone)]
pub enum Op<R> {
    /// Create the row or replace it.
    Update(RowRef<R>),
    /// Delete the row.
    Delete(RowRef<R>),
}
