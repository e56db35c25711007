//! Maps whose entries are shown as they are: a key and a value in words.

use anyhow::Result;
use cli_support::output::Output;
use datapath::kernel::Pinned;
use datapath::{MapId, dump};
use serde::Serialize;

#[derive(Serialize)]
struct Entry {
    key: String,
    value: String,
}

pub(super) fn show(output: Output, kernel: &mut Pinned, maps: &[MapId], head: &[&str]) -> Result<()> {
    let entries: Vec<_> = dump::rows_of(kernel, maps)?.into_iter().map(|(key, value)| Entry { key, value }).collect();
    output.list(head, &entries, |entry| [&entry.key, &entry.value].into_iter().take(head.len()).cloned().collect())
}
