//! The conntrack maps.

use std::net::IpAddr;

use anyhow::{Context, Result};
use cli_support::client::Socket;
use cli_support::endpoint_name::EndpointName;
use cli_support::output::{Output, print};
use datapath::conntrack::{self, Flow};
use datapath::kernel::Pinned;
use serde::Serialize;

#[derive(clap::Subcommand)]
pub(super) enum Ct {
    /// List the connections of the node, or of one endpoint
    List {
        /// `global`, or an endpoint: its ID, or NAMESPACE/NAME
        #[arg(default_value = "global", value_parser = scope)]
        scope: Scope,
        /// Print when each entry expires as a duration
        #[arg(long, short = 'd')]
        time_diff: bool,
    },
    /// Delete the entries. Connections that policy allows continue, the others are cut
    Flush {
        /// `global`, or an endpoint: its ID, or NAMESPACE/NAME
        #[arg(value_parser = scope)]
        scope: Scope,
    },
}

/// The connections to select.
#[derive(Clone)]
pub(super) enum Scope {
    Global,
    Endpoint(EndpointName),
}

fn scope(text: &str) -> Result<Scope, String> {
    match text {
        "global" => Ok(Scope::Global),
        endpoint => endpoint.parse().map(Scope::Endpoint),
    }
}

impl Ct {
    /// The number of the endpoint that is meant; `None` for all connections.
    pub(super) async fn endpoint(&self, socket: &Socket) -> Result<Option<u16>> {
        let (Self::List { scope, .. } | Self::Flush { scope }) = self;
        match scope {
            Scope::Global => Ok(None),
            Scope::Endpoint(name) => name.number(socket).await.map(Some),
        }
    }
}

pub(super) fn run(output: Output, kernel: &mut Pinned, command: &Ct, endpoint: Option<u16>) -> Result<()> {
    match command {
        Ct::List { time_diff, .. } => {
            let now = conntrack::now().context("read the clock")?;
            let ips = ips(kernel, endpoint)?;
            let mut flows = conntrack::list_counted(kernel, now)?;
            let of =
                |flow: &Flow, ips: &[IpAddr]| ips.contains(&flow.source.ip()) || ips.contains(&flow.destination.ip());
            flows.retain(|flow| ips.as_ref().is_none_or(|ips| of(flow, ips)));
            show(output, flows, *time_diff)
        }
        Ct::Flush { .. } => {
            let deleted = match ips(kernel, endpoint)? {
                Some(ips) => conntrack::delete_flows_of(kernel, &ips)?,
                None => conntrack::flush(kernel)?,
            };
            print(&format!("{deleted} connections forgotten\n"))
        }
    }
}

/// The addresses of an endpoint; `None` for all connections.
fn ips(kernel: &mut Pinned, endpoint: Option<u16>) -> Result<Option<Vec<IpAddr>>> {
    let Some(endpoint) = endpoint else { return Ok(None) };
    Ok(Some(super::find(kernel, endpoint)??.iter().map(|row| row.ip).collect()))
}

#[derive(Serialize)]
struct FlowRow {
    protocol: String,
    scope: &'static str,
    source: String,
    destination: String,
    expires_seconds: i64,
    packets: u64,
    bytes: u64,
    source_identity: u32,
    rev_nat: u16,
    backend: u32,
    closing: bool,
}

fn show(output: Output, flows: Vec<Flow>, words: bool) -> Result<()> {
    let row = |flow: Flow| FlowRow {
        protocol: super::protocol(flow.proto),
        scope: match flow.scope {
            conntrack::Scope::Out => "OUT",
            conntrack::Scope::In => "IN",
            conntrack::Scope::Service => "SVC",
            conntrack::Scope::Port => "PORT",
        },
        source: flow.source.to_string(),
        destination: flow.destination.to_string(),
        expires_seconds: flow.remaining_secs,
        packets: flow.packets,
        bytes: flow.bytes,
        source_identity: flow.source_identity,
        rev_nat: flow.rev_nat,
        backend: flow.backend_id,
        closing: flow.closing,
    };
    let rows: Vec<_> = flows.into_iter().map(row).collect();
    let head =
        ["PROTO", "SCOPE", "SOURCE", "DESTINATION", "EXPIRES", "PACKETS", "BYTES", "SOURCE ID", "REVNAT", "BACKEND"];
    output.list(&head, &rows, |row| {
        let left = match (words, row.expires_seconds) {
            (false, seconds) => format!("{seconds}s"),
            (true, seconds @ ..0) => format!("expired {} sec(s) ago", -seconds),
            (true, seconds) => format!("remaining: {seconds} sec(s)"),
        };
        vec![
            row.protocol.clone(),
            row.scope.to_owned(),
            row.source.clone(),
            row.destination.clone(),
            format!("{left}{}", if row.closing { " closing" } else { "" }),
            row.packets.to_string(),
            row.bytes.to_string(),
            row.source_identity.to_string(),
            row.rev_nat.to_string(),
            row.backend.to_string(),
        ]
    })
}
