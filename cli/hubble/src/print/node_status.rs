//! Tells on the standard error which nodes are missing from the output.

use hubble_flows::json;
use hubble_flows::pb::{ExportEvent, NodeState, NodeStatusEvent};

use super::{Form, Printer, safe};

/// Names are listed up to about this many characters.
const NAMES: usize = 50;

impl Printer {
    pub(super) fn node_status(&self, event: &ExportEvent, status: &NodeStatusEvent) {
        let (count, names) = (status.node_names.len(), abridged(&status.node_names));
        let what = match status.state_change() {
            _ if self.options.silent_errors => return,
            NodeState::NodeUnavailable if status.message.is_empty() => {
                format!("{count} nodes are unavailable: {names}")
            }
            NodeState::NodeUnavailable => format!("{count} nodes are unavailable: {names} ({})", status.message),
            NodeState::NodeError => format!("Error {:?} on {count} nodes: {names}", status.message),
            _ => return,
        };
        match self.options.output {
            Form::Json => eprintln!("{}", json::line(event)),
            _ => {
                eprintln!("{} [{}]: {}", self.options.time_format.show(event.time), safe(&event.node_name), safe(&what))
            }
        }
    }
}

fn abridged(names: &[String]) -> String {
    let mut len = 0;
    let fitting = names.iter().take_while(|name| {
        len += name.len() + 2;
        len <= NAMES
    });
    let (shown, rest) = names.split_at(fitting.count().max(1).min(names.len()));
    if rest.is_empty() { shown.join(", ") } else { format!("{} (and {} more)", shown.join(", "), rest.len()) }
}
