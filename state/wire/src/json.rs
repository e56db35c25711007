//! Reads and writes JSON like Go's `encoding/json`.
//!
//! serde_json does not fit, because Go matches field names in any case, uses the last of repeated fields, ignores
//! `null` for most fields, and escapes `<`, `>`, `&`, U+2028 and U+2029. These details decide whether a value of
//! another writer is accepted, and whether two writers produce the same bytes.

mod reader;
mod writer;

pub(crate) use reader::{Reader, field_name, next_field_name, parse};
pub(crate) use writer::Writer;
