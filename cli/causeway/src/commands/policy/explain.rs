//! `causeway policy explain` and `policy trace`: explain why a connection is allowed or denied.

use std::fmt::Write;
use std::process::ExitCode;

use anyhow::{Result, bail};
use api::{PolicyTrace, TraceDirection, TraceParty, TraceVerdict, paths};
use cli_support::client::encode;
use cli_support::output::{Form, Tone, paint, print, visible};
use cli_support::view::View;

/// How many refused policies are named.
const REFUSED: usize = 5;

/// Exits with 0 if the connection is allowed, 1 if it is denied, and 3 if another cluster decides
#[derive(clap::Args)]
pub(super) struct Explain {
    /// Source of the connection: pod NAMESPACE/NAME, address, endpoint:N, identity:N, labels k8s:app=web,..., or an
    /// entity: host, remote-node, world, cluster, all, init, health, ingress, kube-apiserver, unmanaged
    source: String,
    /// Destination, in the same forms; the address of a service stands for its backends
    destination: String,
    /// Destination port and protocol: 80, 53/UDP, 8/ICMP
    #[arg(value_name = "PORT[/PROTO]")]
    port: String,
    /// Ask about an HTTP request with this path and query
    #[arg(long, value_name = "PATH")]
    http_path: Option<String>,
    /// Its method [default: GET]
    #[arg(long, value_name = "METHOD", requires = "http_path")]
    http_method: Option<String>,
    /// Its host, which over TLS is the server name too [default: the destination]
    #[arg(long, value_name = "HOST", requires = "http_path")]
    http_host: Option<String>,
    /// A header of it; may be given several times
    #[arg(long, value_name = "NAME:VALUE", requires = "http_path")]
    http_header: Vec<String>,
}

/// Explains a connection that is given with the flags of cilium-dbg
#[derive(clap::Args)]
pub(super) struct Trace {
    /// Identity of the source
    #[arg(long, group = "source")]
    src_identity: Option<u32>,
    /// ID of the source endpoint on this node
    #[arg(long, group = "source")]
    src_endpoint: Option<u16>,
    /// Source pod
    #[arg(long, group = "source", value_name = "NAMESPACE:POD")]
    src_k8s_pod: Option<String>,
    /// Label of the source; may be given several times
    #[arg(long, short, group = "source", value_name = "LABEL")]
    src: Vec<String>,
    /// Identity of the destination
    #[arg(long, group = "destination")]
    dst_identity: Option<u32>,
    /// ID of the destination endpoint on this node
    #[arg(long, group = "destination")]
    dst_endpoint: Option<u16>,
    /// Destination pod
    #[arg(long, group = "destination", value_name = "NAMESPACE:POD")]
    dst_k8s_pod: Option<String>,
    /// Label of the destination; may be given several times
    #[arg(long, short, group = "destination", value_name = "LABEL")]
    dst: Vec<String>,
    /// Destination port and protocol; may be given several times; all ports by default
    #[arg(long, value_name = "PORT[/PROTO]")]
    dport: Vec<String>,
}

impl Explain {
    pub(super) async fn run(&self, view: &View) -> Result<ExitCode> {
        let headers = Some(self.http_header.join("\n"));
        let parts = [
            ("path", &self.http_path),
            ("method", &self.http_method),
            ("host", &self.http_host),
            ("headers", &headers),
        ];
        let request: String =
            parts.iter().filter_map(|(name, value)| Some(format!("&{name}={}", encode(value.as_ref()?)))).collect();
        run(view, &self.source, &self.destination, std::slice::from_ref(&self.port), &request).await
    }
}

impl Trace {
    pub(super) async fn run(&self, view: &View) -> Result<ExitCode> {
        let source = party("--src", self.src_identity, self.src_endpoint, self.src_k8s_pod.as_deref(), &self.src)?;
        let destination = party("--dst", self.dst_identity, self.dst_endpoint, self.dst_k8s_pod.as_deref(), &self.dst)?;
        let every = ["0/ANY".to_owned()];
        run(view, &source, &destination, if self.dport.is_empty() { &every } else { &self.dport }, "").await
    }
}

/// Converts the flags for source or destination to the API's format.
fn party(
    flag: &str,
    identity: Option<u32>,
    endpoint: Option<u16>,
    pod: Option<&str>,
    labels: &[String],
) -> Result<String> {
    Ok(match (identity, endpoint, pod, labels) {
        (Some(number), ..) => format!("identity:{number}"),
        (_, Some(number), ..) => format!("endpoint:{number}"),
        (_, _, Some(pod), _) => format!("pod:{}", pod.replacen(':', "/", 1)),
        (.., []) => bail!("{flag}-identity, {flag}-endpoint, {flag}-k8s-pod or {flag} is required"),
        (.., labels) => format!("labels:{}", labels.join(",")),
    })
}

/// `request` has further parameters of the query.
async fn run(view: &View, source: &str, destination: &str, ports: &[String], request: &str) -> Result<ExitCode> {
    let mut traces: Vec<PolicyTrace> = Vec::new();
    for port in ports {
        let (source, destination, port) = (encode(source), encode(destination), encode(port));
        let path = format!("{}?src={source}&dst={destination}&port={port}{request}", paths::POLICY_EXPLAIN);
        traces.extend(view.socket.get::<Vec<PolicyTrace>>(&path).await?);
    }
    match view.output.output {
        Form::Table => print(&traces.iter().map(text).collect::<Vec<_>>().join("\n"))?,
        _ => view.output.value(&traces)?,
    }
    let any = |verdict| traces.iter().any(|trace| trace.verdict == verdict);
    Ok(match (any(TraceVerdict::Denied), any(TraceVerdict::Elsewhere)) {
        (true, _) => ExitCode::FAILURE,
        (false, true) => ExitCode::from(3),
        (false, false) => ExitCode::SUCCESS,
    })
}

fn word(verdict: TraceVerdict) -> String {
    match verdict {
        TraceVerdict::Allowed => paint(Tone::Good, "ALLOWED"),
        TraceVerdict::Denied => paint(Tone::Bad, "DENIED"),
        TraceVerdict::Elsewhere => paint(Tone::Doubtful, "DECIDED ELSEWHERE"),
    }
}

fn text(trace: &PolicyTrace) -> String {
    let mut text = String::new();
    // Writing to a string does not fail.
    let mut line = |name: &str, value: &str| writeln!(text, "{name:<13}{value}").ok();
    line("Source:", &party_text(&trace.source));
    line("Destination:", &party_text(&trace.destination));
    line("Port:", &trace.port);
    if let Some(note) = &trace.note {
        line("Note:", &visible(note));
    }
    text + &direction("Egress", &trace.egress)
        + &direction("Ingress", &trace.ingress)
        + &format!("{:<13}{}\n", "Verdict:", word(trace.verdict))
}

fn party_text(party: &TraceParty) -> String {
    let endpoint = party.endpoint.map(|id| format!("endpoint {id}, ")).unwrap_or_default();
    let identity = if party.identity == 0 { "no identity".to_owned() } else { format!("identity {}", party.identity) };
    // Generated labels are left out; `-o json` prints them.
    let own: Vec<&str> = party.labels.iter().map(String::as_str).filter(|label| !label.contains(":io.")).collect();
    visible(&format!("{} ({endpoint}{identity}, {})", party.name, own.join(" ")))
}

fn direction(name: &str, direction: &TraceDirection) -> String {
    let mut text = format!("{:<13}{}: {}\n", format!("{name}:"), word(direction.verdict), visible(&direction.reason));
    for (what, lines) in [
        ("decided by", &direction.decided_by),
        ("also by", &direction.also_allowed_by),
        ("enforced by", &direction.enforced_by),
        ("Envoy allows", &direction.proxy_rules),
        ("refused", &direction.refused),
        ("missing", &direction.missing),
        ("nearly", &direction.near),
        ("to change it", &direction.advice),
    ] {
        // Hundreds of policies may have the same mistake, and the verdict must stay visible.
        let shown = if what == "refused" { lines.len().min(REFUSED) } else { lines.len() };
        for line in &lines[..shown] {
            writeln!(text, "   {what:<14}{}", visible(line)).ok();
        }
        if shown < lines.len() {
            writeln!(text, "   {what:<14}and {} more: causeway policy refused", lines.len() - shown).ok();
        }
    }
    let kernel = direction.kernel.map(|kernel| match kernel == direction.verdict {
        true => "does the same".to_owned(),
        false => format!("{}: its policy entries are missing; see `causeway status`", word(kernel)),
    });
    if let Some(kernel) = kernel {
        writeln!(text, "   {:<14}{kernel}", "the kernel").ok();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refused_policies_do_not_hide_the_verdict() {
        let ingress = TraceDirection {
            verdict: TraceVerdict::Allowed,
            reason: "nothing is enforced".to_owned(),
            decided_by: Vec::new(),
            also_allowed_by: Vec::new(),
            enforced_by: Vec::new(),
            proxy_rules: Vec::new(),
            refused: (1..=200).map(|n| format!("NetworkPolicy shop/{n}: not supported")).collect(),
            missing: Vec::new(),
            near: Vec::new(),
            advice: Vec::new(),
            kernel: None,
        };
        let text = direction("Ingress", &ingress);
        assert!(text.contains("   refused       NetworkPolicy shop/5: not supported\n"), "{text}");
        assert!(text.ends_with("   refused       and 195 more: causeway policy refused\n"), "{text}");
    }
}
