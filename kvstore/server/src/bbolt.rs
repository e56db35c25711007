//! Reads and writes bbolt files, format version 2, the database format of etcd. Files are written as one stream in key
//! order, and read page by page. They are never modified in place or mapped into memory.
//!
//! ```text
//!  meta | meta | free pages: none | names of buckets, and where each is | leaves of a bucket | its branches | ...
//! ```
//! Sources of the format: bbolt's internal/common/{page,meta,bucket,inode}.go; of its rules: tx_check.go and node.go.

mod error;
mod layout;
mod meta;
mod numbers;
mod page;
mod reader;
#[cfg(test)]
mod tests;
mod walk;
mod writer;

pub(crate) use error::BoltError;
pub(crate) use layout::Layout;
pub(crate) use reader::Bucket;
pub(crate) use walk::Database;
pub(crate) use writer::{Writer, database_len};

/// Page size that we write: bbolt's on most machines.
const PAGE: usize = 4096;
/// Length of a page header: page number, type, number of elements, and number of overflow pages.
const HEADER: usize = 16;
/// Length of the element that describes each key of a page.
const ELEMENT: usize = 16;
/// Length of a bucket's value: its root page, and a counter that etcd does not use.
const BUCKET: usize = 16;

const BRANCH: u16 = 0x01;
const LEAF: u16 = 0x02;
const META: u16 = 0x04;
const FREE_PAGES: u16 = 0x10;

/// Flag of a leaf element whose value is a bucket.
const IS_BUCKET: u32 = 0x01;
