//! `causeway hubble status`.

use std::time::Duration;

use anyhow::{Result, ensure};
use cli_support::output::print;
use hubble_flows::pb::observer_client::ObserverClient;
use hubble_flows::pb::{Empty, ServerStatusResponse};
use hubble_flows::{json, transport};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use crate::print::{Form, safe, table};
use crate::{server, times};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Form of the output
    #[arg(long, short, value_name = "FORM", default_value = "compact")]
    output: Form,
    #[command(flatten)]
    server: server::Options,
}

pub(crate) async fn run(args: Args) -> Result<()> {
    let (server, service) = (args.server.server().await?, transport::HEALTH_SERVICE.to_owned());
    let health = server.answer(HealthClient::new(server.channel.clone()).check(HealthCheckRequest { service })).await?;
    ensure!(health.status() == ServingStatus::Serving, "{} is not ready: a relay's log says why", server.target);
    let status = server.answer(ObserverClient::new(server.channel.clone()).server_status(Empty {})).await?;
    // They are for the web page, and the stock command would not print them.
    let status = ServerStatusResponse { stores: Vec::new(), ..status };
    let (titles, cells): (Vec<_>, Vec<_>) = fields(&status).into_iter().unzip();
    print(&match args.output {
        Form::Compact => format!("Healthcheck (via {}): Ok\n{}", server.target, compact(&status)),
        Form::Json => json::line(&status) + "\n",
        Form::Table => table(&[titles.iter().map(ToString::to_string).collect(), cells]),
        Form::Dict => {
            let line =
                |(title, cell): (&&str, String)| format!("{:>19}: {cell}\n", title.replace("UNAVAILABLE", "UNAVAIL."));
            titles.iter().zip(cells).map(line).collect()
        }
    })
}

fn fields(status: &ServerStatusResponse) -> [(&'static str, String); 8] {
    let or_unknown = |text: Option<String>| text.unwrap_or_else(|| "N/A".to_owned());
    [
        ("NUM FLOWS", grouped(status.num_flows)),
        ("MAX FLOWS", grouped(status.max_flows)),
        ("SEEN FLOWS", grouped(status.seen_flows)),
        ("FLOWS PER SECOND", or_unknown((status.flows_rate > 0.0).then(|| format!("{:.2}", status.flows_rate)))),
        ("UPTIME", times::duration(Duration::from_nanos(status.uptime_ns))),
        ("NUM CONNECTED NODES", or_unknown(status.num_connected_nodes.map(|count| count.to_string()))),
        ("NUM UNAVAILABLE NODES", or_unknown(status.num_unavailable_nodes.map(|count| count.to_string()))),
        ("VERSION", safe(&status.version)),
    ]
}

fn compact(status: &ServerStatusResponse) -> String {
    let ServerStatusResponse { num_flows, max_flows, seen_flows, uptime_ns, flows_rate, .. } = *status;
    let share = (max_flows > 0).then(|| format!(" ({:.2}%)", num_flows as f64 / max_flows as f64 * 100.0));
    let rate = match (flows_rate > 0.0, uptime_ns) {
        (true, _) => format!("{flows_rate:.2}"),
        (false, 0) => "N/A".to_owned(),
        (false, _) => format!("{:.2}", seen_flows as f64 / Duration::from_nanos(uptime_ns).as_secs_f64()),
    };
    let mut lines = vec![
        format!("Current/Max Flows: {}/{}{}", grouped(num_flows), grouped(max_flows), share.unwrap_or_default()),
        format!("Flows/s: {rate}"),
    ];
    let unavailable = u64::from(status.num_unavailable_nodes.unwrap_or_default());
    lines.extend(
        status.num_connected_nodes.map(|count| format!("Connected Nodes: {count}/{}", u64::from(count) + unavailable)),
    );
    if unavailable > 0 {
        let mut names: Vec<_> = status.unavailable_nodes.iter().map(|name| safe(name)).collect();
        names.sort();
        let unnamed = unavailable.saturating_sub(names.len() as u64);
        names.extend((unnamed > 0).then(|| format!("and {unnamed} more...")));
        lines.push(format!("Unavailable Nodes: {unavailable}"));
        lines.extend(names.iter().map(|name| format!("  - {name}")));
    }
    lines.join("\n") + "\n"
}

/// `4,095`.
fn grouped(number: u64) -> String {
    if number < 1000 { number.to_string() } else { format!("{},{:03}", grouped(number / 1000), number % 1000) }
}
