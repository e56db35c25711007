//! Prints events in the chosen form. Texts from a server cannot control the terminal, or begin a line of their own.

mod agent_event;
mod flow;
mod node_status;

use anyhow::{Result, ensure};
use hubble_flows::json;
use hubble_flows::pb::export_event::Content;
use hubble_flows::pb::{ExportEvent, LostEvent};

use crate::times;

pub(crate) const RULE: &str = "------------\n";
const COLUMNS: [&str; 5] = ["SOURCE", "DESTINATION", "TYPE", "VERDICT", "SUMMARY"];

#[derive(Clone, Copy, PartialEq, clap::ValueEnum)]
pub(crate) enum Form {
    Compact,
    Dict,
    #[value(alias = "jsonpb", alias = "JSON")]
    Json,
    #[value(alias = "tab")]
    Table,
}

#[derive(Clone, clap::Args)]
#[group(id = "form")]
#[command(next_help_heading = "Output")]
pub(crate) struct Options {
    /// Form of the output
    #[arg(long, short, value_name = "FORM", default_value = "compact")]
    output: Form,
    /// Name the node that saw each flow
    #[arg(long)]
    print_node_name: bool,
    /// Name the policies behind each verdict
    #[arg(long)]
    print_policy_names: bool,
    /// Notation of times, which are in UTC
    #[arg(long, value_name = "FORMAT", default_value = "StampMilli", ignore_case = true)]
    time_format: times::Format,
    /// Show addresses in place of names
    #[arg(long)]
    numeric: bool,
    /// With false, the same as --numeric
    #[arg(long, default_value_t = true, num_args = 0..=1, require_equals = true, default_missing_value = "true", action = clap::ArgAction::Set)]
    ip_translation: bool,
    /// When to use colours
    #[arg(long, value_name = "WHEN", default_value = "auto")]
    color: clap::ColorChoice,
    /// Say nothing about nodes that do not answer
    #[arg(long, short)]
    silent_errors: bool,
}

pub(crate) struct Printer {
    options: Options,
    has_colours: bool,
    text: String,
    /// The rows of a table, which is printed at the end.
    rows: Vec<Vec<String>>,
    is_first: bool,
}

impl Options {
    pub(crate) fn is_json(&self) -> bool {
        self.output == Form::Json
    }
}

impl Printer {
    pub(crate) fn new(options: &Options, follows: bool) -> Result<Self> {
        ensure!(
            !follows || options.output != Form::Table,
            "a table is printed at the end, so it cannot --follow: use -o compact"
        );
        let has_colours = match options.color {
            _ if options.output == Form::Table => false,
            clap::ColorChoice::Auto => cli_support::output::has_colours(),
            choice => choice == clap::ColorChoice::Always,
        };
        Ok(Self { options: options.clone(), has_colours, text: String::new(), rows: Vec::new(), is_first: true })
    }

    pub(crate) fn event(&mut self, event: &ExportEvent) {
        match &event.content {
            Some(Content::NodeStatus(status)) => self.node_status(event, status),
            Some(_) if self.options.is_json() => self.line(&json::line(event)),
            Some(Content::Flow(flow)) => self.flow(flow),
            Some(Content::LostEvents(lost)) => self.lost(event, lost),
            Some(Content::AgentEvent(_)) | None => {}
        }
    }

    pub(crate) fn flush(&mut self) -> Result<()> {
        cli_support::output::print(&std::mem::take(&mut self.text))
    }

    pub(crate) fn finish(mut self) -> Result<()> {
        self.text += &table(&self.rows);
        self.flush()
    }

    fn lost(&mut self, event: &ExportEvent, lost: &LostEvent) {
        let (format, source) = (self.options.time_format, lost.source().as_str_name());
        let span = lost
            .first
            .zip(lost.last)
            .map(|(first, last)| format!(" (first: {}, last: {})", format.show(Some(first)), format.show(Some(last))));
        let (cpu, count) =
            (lost.cpu.unwrap_or_default(), format!("{}{}", lost.num_events_lost, span.unwrap_or_default()));
        if self.options.output == Form::Compact {
            return self.line(&format!("{} EVENTS LOST: {source} CPU({cpu}) {count}", format.show(event.time)));
        }
        let cells = [source, "-", "EVENTS LOST", "-", &format!("CPU({cpu}) - {count}")].map(str::to_owned);
        let is_table = self.options.output == Form::Table;
        let cells = COLUMNS.into_iter().zip(cells).filter(|(title, _)| is_table || *title != "DESTINATION");
        self.record(event.time, if event.node_name.is_empty() { "-" } else { &event.node_name }, cells);
    }

    /// A row of the table, or an entry of the form `dict`.
    fn record(
        &mut self,
        at: Option<prost_types::Timestamp>,
        node: &str,
        cells: impl Iterator<Item = (&'static str, String)>,
    ) {
        let (time, node) =
            (self.options.time_format.show(at), self.options.print_node_name.then(|| ("NODE", safe(node))));
        let (titles, cells): (Vec<_>, Vec<_>) = [("TIMESTAMP", time)].into_iter().chain(node).chain(cells).unzip();
        let is_first = std::mem::take(&mut self.is_first);
        if self.options.output == Form::Table {
            self.rows.extend(is_first.then(|| titles.iter().map(ToString::to_string).collect()));
            return self.rows.push(cells);
        }
        self.text += if is_first { "" } else { RULE };
        self.text.extend(titles.iter().zip(cells).map(|(title, cell)| format!("{title:>11}: {cell}\n")));
    }

    /// The beginning of a line of the form `compact`.
    fn heading(&self, at: Option<prost_types::Timestamp>, node: &str) -> String {
        let node = if self.options.print_node_name { format!(" [{}]", safe(node)) } else { String::new() };
        format!("{}{node}:", self.options.time_format.show(at))
    }

    fn line(&mut self, line: &str) {
        self.text.extend([line, "\n"]);
    }

    fn paint(&self, colour: u8, text: &str) -> String {
        if self.has_colours { format!("\x1b[{colour}m{text}\x1b[0m") } else { text.to_owned() }
    }
}

pub(crate) fn safe(text: &str) -> String {
    runtime::printable(&text.replace('\x1b', "^["))
}

/// Aligns columns with three blanks between them. The last cell of a row takes no part.
pub(crate) fn table(rows: &[Vec<String>]) -> String {
    let mut widths = Vec::new();
    for (at, cell) in rows.iter().flat_map(|row| row.iter().enumerate().rev().skip(1)) {
        widths.resize(widths.len().max(at + 1), 0);
        widths[at] = widths[at].max(cell.chars().count() + 3);
    }
    let cells = |row: &Vec<String>| {
        let cell = |(at, cell): (usize, &String)| {
            if at + 1 < row.len() { format!("{cell:<0$}", widths[at]) } else { format!("{cell}\n") }
        };
        row.iter().enumerate().map(cell).collect::<String>()
    };
    rows.iter().map(cells).collect()
}
