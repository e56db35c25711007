//! `causeway hubble observe`.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use futures_util::StreamExt;
use hubble_flows::pb::export_event::Content;
use hubble_flows::pb::observer_client::ObserverClient;
use hubble_flows::pb::{self, ExportEvent, FlowFilter, GetFlowsRequest};
use hubble_flows::{Filters, Mask, json, time};
use prost::Message;
use prost_types::{FieldMask, Timestamp};

use crate::filter_flags::FilterFlags;
use crate::print::{self, Printer};
use crate::{flow_file, server, times};

/// Flows that are shown unless a flag says otherwise.
const DEFAULT_COUNT: u64 = 20;
/// What the forms for people show. Asking only for this halves the bytes.
const SHOWN: &str = "time verdict ethernet IP l4 source.identity source.namespace source.pod_name destination.identity \
    destination.namespace destination.pod_name Type node_name source_names destination_names l7 event_type source_service \
    destination_service is_reply Summary ip_trace_id auth_type traffic_direction policy_match_type debug_capture_point \
    ingress_allowed_by ingress_denied_by egress_allowed_by egress_denied_by";

#[derive(clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    flows: Flows,
}

#[derive(clap::Subcommand)]
enum Command {
    /// The same as `observe`
    Flows(Box<Flows>),
    /// Show what has happened in an agent: to endpoints, policies and addresses
    AgentEvents(Box<AgentEvents>),
}

#[derive(clap::Args)]
struct Flows {
    /// Add to each drop what would let it pass
    #[arg(long, conflicts_with = "input_file")]
    why: bool,
    /// Read JSON lines from a file in place of a server; - is standard input
    #[arg(long, value_name = "FILE")]
    input_file: Option<PathBuf>,
    /// With -o json: only these fields, such as source.pod_name
    #[arg(long, value_name = "FIELD,...", value_delimiter = ',')]
    field_mask: Vec<String>,
    /// Ask only for the fields that are shown
    #[arg(long, default_value_t = true, num_args = 0..=1, require_equals = true, default_missing_value = "true", action = clap::ArgAction::Set)]
    use_default_field_masks: bool,
    /// Show also flows that match this filter in JSON, such as {"dns_query":["example"]}
    #[arg(long, value_name = "FILTER", help_heading = "Filters")]
    allowlist: Vec<String>,
    /// Show no flows that match this filter in JSON
    #[arg(long, value_name = "FILTER", help_heading = "Filters")]
    denylist: Vec<String>,
    /// Print the filters as JSON, for an exporter, and end
    #[arg(long, help_heading = "Filters")]
    print_raw_filters: bool,
    #[command(flatten)]
    filters: FilterFlags,
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    form: print::Options,
    #[command(flatten)]
    server: server::Options,
}

#[derive(clap::Args)]
struct AgentEvents {
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    form: print::Options,
    #[command(flatten)]
    server: server::Options,
}

#[derive(clap::Args)]
#[command(next_help_heading = "How many")]
struct Selection {
    /// The latest N of each node [default: 20]
    #[arg(long, value_name = "N", conflicts_with_all = ["first", "all"])]
    last: Option<u64>,
    /// The earliest N of each node
    #[arg(long, value_name = "N", conflicts_with_all = ["all", "follow"])]
    first: Option<u64>,
    /// All that the nodes have in memory
    #[arg(long)]
    all: bool,
    /// New ones, as they happen
    #[arg(long, short)]
    follow: bool,
    /// From this time on, such as 6h or 2026-01-02T15:04:05Z. Drops are then read from the nodes' disks too
    #[arg(long, value_name = "TIME", value_parser = times::parse)]
    since: Option<Timestamp>,
    /// Up to this time
    #[arg(long, value_name = "TIME", value_parser = times::parse)]
    until: Option<Timestamp>,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    match args.command {
        None => args.flows.run().await,
        Some(Command::Flows(flows)) => flows.run().await,
        Some(Command::AgentEvents(events)) => events.run().await,
    }
}

// === impl Selection ===

impl Selection {
    fn number(&self, default: u64) -> u64 {
        match self.first.or(self.last).filter(|number| *number > 0) {
            Some(number) => number,
            None if self.since.is_some() || self.until.is_some() => 0,
            None if self.all => u64::MAX,
            None if self.follow => 0,
            None => default,
        }
    }
}

// === impl Flows ===

impl Flows {
    async fn run(&self) -> Result<()> {
        let request = self.request()?;
        let filters = Filters::new(&request.whitelist, &request.blacklist)?;
        let mask = Mask::new(&self.field_mask)?;
        if self.print_raw_filters {
            return cli_support::output::print(&raw_filters(&request));
        }
        let mut printer = Printer::new(&self.form, self.selection.follow)?;
        if let Some(path) = &self.input_file {
            tokio::task::block_in_place(|| read_file(path, &request, &filters, &mask, &mut printer))?;
            return printer.finish();
        }
        let server = self.server.server().await?;
        let responses = server.answer(ObserverClient::new(server.channel.clone()).get_flows(request)).await?;
        let mut responses = responses.ready_chunks(256);
        while let Some(chunk) = responses.next().await {
            for response in chunk {
                let response = response.map_err(|status| server.error(&status))?.encode_to_vec();
                printer.event(&ExportEvent::decode(&response[..]).context("decode a flow")?);
            }
            printer.flush()?;
        }
        printer.finish()
    }

    fn request(&self) -> Result<GetFlowsRequest> {
        let with_raw = |of_flags: &[FlowFilter], texts: &[String], flag: &str| -> Result<Vec<FlowFilter>> {
            let raw = texts.iter().map(|text| json::read_many(text).with_context(|| format!("--{flag} {text}")));
            Ok([of_flags.to_vec(), raw.collect::<Result<Vec<_>>>()?.concat()].concat())
        };
        ensure!(self.field_mask.is_empty() || self.form.is_json(), "--field-mask needs -o json");
        let mut paths = self.field_mask.clone();
        if self.use_default_field_masks && !self.form.is_json() {
            paths.extend(SHOWN.split_whitespace().map(str::to_owned));
        }
        if self.why && !paths.is_empty() {
            paths.push("why".to_owned());
        }
        let Selection { first, follow, since, until, .. } = self.selection;
        Ok(GetFlowsRequest {
            number: self.selection.number(if self.input_file.is_some() { 0 } else { DEFAULT_COUNT }),
            first: first.is_some(),
            follow,
            whitelist: with_raw(&self.filters.allowing, &self.allowlist, "allowlist")?,
            blacklist: with_raw(&self.filters.denying, &self.denylist, "denylist")?,
            since,
            until,
            field_mask: (!paths.is_empty()).then_some(FieldMask { paths }),
            why: self.why,
        })
    }
}

/// Does with a file what a server would do.
fn read_file(
    path: &Path,
    request: &GetFlowsRequest,
    filters: &Filters,
    mask: &Mask,
    printer: &mut Printer,
) -> Result<()> {
    let times = request.since.map_or(i64::MIN, time::nanos)..=request.until.map_or(i64::MAX, time::nanos);
    let limit = Some(request.number).filter(|number| (1..u64::MAX).contains(number));
    let (mut latest, mut count) = (VecDeque::new(), 0);
    flow_file::read(path, |mut event| {
        let passes = match &mut event.content {
            Some(Content::Flow(flow)) => {
                let passes = filters.pass(flow);
                **flow = mask.apply(std::mem::take(flow));
                passes
            }
            Some(Content::LostEvents(_) | Content::NodeStatus(_)) => true,
            Some(Content::AgentEvent(_)) | None => false,
        };
        if !passes || !times.contains(&event.time.map_or(0, time::nanos)) {
            return Ok(true);
        }
        count += 1;
        if limit.is_some() && !request.first {
            latest.push_back(event);
            latest.pop_front_if(|_| limit < Some(count));
            return Ok(true);
        }
        printer.event(&event);
        printer.flush().map(|()| limit != Some(count))
    })?;
    latest.iter().for_each(|event| printer.event(event));
    Ok(())
}

fn raw_filters(request: &GetFlowsRequest) -> String {
    let lists = [("allowlist", &request.whitelist), ("denylist", &request.blacklist)];
    let lines = lists.into_iter().filter(|(_, filters)| !filters.is_empty()).flat_map(|(name, filters)| {
        let items = filters.iter().map(|filter| format!("    - '{}'\n", json::line(filter).replace('\'', "''")));
        [format!("{name}:\n")].into_iter().chain(items)
    });
    Some(lines.collect::<String>()).filter(|text| !text.is_empty()).unwrap_or_else(|| "{}\n".to_owned())
}

// === impl AgentEvents ===

impl AgentEvents {
    async fn run(&self) -> Result<()> {
        let Selection { first, follow, since, until, .. } = self.selection;
        let (mut printer, server) = (Printer::new(&self.form, follow)?, self.server.server().await?);
        let number = self.selection.number(DEFAULT_COUNT);
        let request = pb::GetAgentEventsRequest { number, first: first.is_some(), follow, since, until };
        let mut events = server.answer(ObserverClient::new(server.channel.clone()).get_agent_events(request)).await?;
        while let Some(event) = events.message().await.map_err(|status| server.error(&status))? {
            printer.agent_event(&event);
            printer.flush()?;
        }
        printer.finish()
    }
}
