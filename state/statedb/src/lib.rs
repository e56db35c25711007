//! Typed in-memory tables, and a reconciler that applies a table to the outside world.
//!
//! ```text
//!   Writer ──write(txn)──> Table ──snapshot()──> Snapshot   (an immutable version, O(1) to take)
//!                            │────changes()────> Changes    (what changed since this reader last looked, deletes too)
//!                            └────watch()──────> Watch      (wakes on every new revision, coalesced)
//!                            Changes ──> Reconciler ──> Target (a kernel map, an etcd prefix, ...)
//! ```
//!
//! Rules:
//! - Rows are immutable; an update replaces the row. Writing an equal row changes nothing and wakes nobody.
//! - Only the sources of a table hold a [`Writer`]; everyone else holds a [`Reader`].
//! - A table is *initialised* when every announced source has delivered its first complete state. Only then do
//!   reconcilers delete what has no row.
//! - Rows print themselves, so the CLI and the tests show the same text.
//!
//! This crate knows nothing of Cilium, etcd or the kernel. It does no I/O except in [`disk`]. Readers hold no lock
//! while they use a snapshot, because versions share data in a copy-on-write B-tree.

mod btree;
mod changes;
mod database;
pub mod disk;
mod index;
mod print;
pub mod reconciler;
mod row;
mod snapshot;
mod state;
mod table;

pub use btree::Tree;
pub use changes::{Change, Changes};
pub use database::{Database, Table, TableInfo};
pub use index::{AddKey, Index, IndexKey};
pub use row::{Row, RowRef};
pub use snapshot::Snapshot;
pub use table::{Initializer, Reader, Txn, Upsert, Watch, Writer, table};
