//! The policy maps.

use anyhow::Result;
use cli_support::output::Output;
use datapath::dump;
use serde::Serialize;

#[derive(Serialize)]
struct PolicyRow {
    set: u32,
    policy: &'static str,
    direction: String,
    identity: u32,
    port_proto: String,
    prefix: u8,
    precedence: u32,
}

pub(super) fn show(output: Output, rows: Vec<dump::PolicyDump>) -> Result<()> {
    let row = |row: dump::PolicyDump| PolicyRow {
        set: row.set,
        policy: match (row.deny, row.is_redirect) {
            (true, _) => "Deny",
            (false, true) => "Redirect",
            (false, false) => "Allow",
        },
        direction: row.direction.to_string(),
        identity: row.identity,
        port_proto: match (row.port, row.proto) {
            (_, 0) => "ANY".to_owned(),
            (port, proto) if (9..24).contains(&row.l4_prefix) => {
                format!("{port}-{}/{}", port | u16::MAX >> (row.l4_prefix - 8), super::protocol(proto))
            }
            (port, proto) => format!("{port}/{}", super::protocol(proto)),
        },
        prefix: row.l4_prefix,
        precedence: row.precedence,
    };
    let rows: Vec<_> = rows.into_iter().map(row).collect();
    let head = ["SET", "POLICY", "DIRECTION", "IDENTITY", "PORT/PROTO", "PREFIX", "PRECEDENCE"];
    output.list(&head, &rows, |row| {
        vec![
            row.set.to_string(),
            row.policy.to_owned(),
            row.direction.clone(),
            row.identity.to_string(),
            row.port_proto.clone(),
            row.prefix.to_string(),
            format!("{:#x}", row.precedence),
        ]
    })
}
