//! Maglev's lookup tables.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use cli_support::output::{Cell, Output};
use datapath::dump;
use datapath::kernel::Pinned;
use serde::Serialize;

#[derive(clap::Subcommand)]
pub(super) enum Maglev {
    /// List the share of each backend in all tables; -o json has the tables
    List,
    /// The same for one service
    Get {
        /// ID of the service, as `bpf lb list` shows it
        id: u16,
    },
}

#[derive(Serialize)]
struct Table {
    id: u16,
    backends: Vec<u32>,
}

pub(super) fn run(output: Output, kernel: &mut Pinned, command: &Maglev) -> Result<()> {
    let mut tables: Vec<_> = dump::maglev(kernel)?.into_iter().map(|(id, backends)| Table { id, backends }).collect();
    if let Maglev::Get { id } = command {
        tables.retain(|table| table.id == *id);
        ensure!(!tables.is_empty(), "service {id} has no Maglev table; `causeway bpf maglev list` shows those that do");
    }
    output.list(&["SVC ID", "BACKEND ID: ENTRIES"], &tables, |table| {
        let mut shares: BTreeMap<u32, usize> = BTreeMap::new();
        table.backends.iter().for_each(|id| *shares.entry(*id).or_default() += 1);
        let shares: Vec<_> = shares.iter().map(|(id, entries)| format!("{id}: {entries}")).collect();
        vec![table.id.to_string().into(), Cell::lines(shares)]
    })
}
