//! The texts of a flow.

use hubble_flows::pb::{AuthType, Flow, Service, SocketTranslationPoint as Point, Verdict};
use hubble_flows::{EndpointFields, kind};
use model::{DropReason, MatchType, NumericIdentity, TracePoint};

use super::{COLUMNS, Form, Printer, safe};

const RED: u8 = 31;
const GREEN: u8 = 32;
const YELLOW: u8 = 33;
const MAGENTA: u8 = 35;
const CYAN: u8 = 36;

impl Printer {
    pub(super) fn flow(&mut self, flow: &Flow) {
        let ([source, destination], kind) = (self.hosts(flow), safe(&kind_text(flow)));
        let (verdict, mut summary) = (self.verdict(flow), self.summary(flow));
        let why = flow.why.iter().map(|sentence| safe(sentence));
        if self.options.output == Form::Table {
            summary.extend(why.map(|sentence| format!("; {sentence}")));
            return self.record(
                flow.time,
                &flow.node_name,
                COLUMNS.into_iter().zip([source, destination, kind, verdict, summary]),
            );
        }
        if self.options.output == Form::Dict {
            let cells = COLUMNS.into_iter().zip([source, destination, kind, verdict, summary]);
            return self.record(flow.time, &flow.node_name, cells.chain(why.map(|sentence| ("WHY", sentence))));
        }
        let source = format!("{source} {}", self.identity(flow.sender()));
        let destination = format!("{destination} {}", self.identity(flow.receiver()));
        // The client stands on the left.
        let ends = match flow.is_reply {
            None => format!("{source} <> {destination}"),
            Some(false) => format!("{source} -> {destination}"),
            Some(true) => format!("{destination} <- {source}"),
        };
        self.line(&format!("{} {ends} {kind} {verdict} ({summary})", self.heading(flow.time, &flow.node_name)));
        why.for_each(|sentence| self.line(&format!("    why: {sentence}")));
    }

    fn hosts(&self, flow: &Flow) -> [String; 2] {
        let (source_port, destination_port) = flow.ports().unwrap_or_default();
        let hosts = match (&flow.ip, &flow.ethernet) {
            (Some(ip), _) => [
                self.host(&ip.source, source_port, flow.sender(), &flow.source_service, &flow.source_names),
                self.host(
                    &ip.destination,
                    destination_port,
                    flow.receiver(),
                    &flow.destination_service,
                    &flow.destination_names,
                ),
            ],
            (None, Some(ethernet)) => [safe(&ethernet.source), safe(&ethernet.destination)],
            (None, None) => return Default::default(),
        };
        hosts.map(|host| self.paint(CYAN, &host))
    }

    fn host(&self, ip: &str, port: u32, end: &EndpointFields, service: &Option<Service>, names: &[String]) -> String {
        let namespace = service.as_ref().map_or(&end.namespace, |service| &service.namespace);
        let name = [Some(&end.pod_name), service.as_ref().map(|service| &service.name)]
            .into_iter()
            .flatten()
            .find(|it| !it.is_empty());
        let host = safe(&match name {
            _ if self.options.numeric || !self.options.ip_translation => ip.to_owned(),
            Some(name) if namespace.is_empty() => name.clone(),
            Some(name) => format!("{namespace}/{name}"),
            None if names.is_empty() => ip.to_owned(),
            None => names.join(","),
        });
        match (port, host.contains(':')) {
            (0, _) => host,
            (_, false) => format!("{host}:{}", self.paint(YELLOW, &port.to_string())),
            (_, true) => format!("[{host}]:{}", self.paint(YELLOW, &port.to_string())),
        }
    }

    fn identity(&self, end: &EndpointFields) -> String {
        let reserved = NumericIdentity::new(end.identity).reserved();
        self.paint(
            MAGENTA,
            &reserved.map_or_else(|| format!("(ID:{})", end.identity), |reserved| format!("({reserved})")),
        )
    }

    fn verdict(&self, flow: &Flow) -> String {
        let (colour, of_policy) = match flow.verdict() {
            Verdict::Forwarded | Verdict::Redirected => (GREEN, Some("ALLOWED")),
            Verdict::Dropped | Verdict::Error => (RED, Some("DENIED")),
            Verdict::Audit => (YELLOW, Some("AUDITED")),
            Verdict::Traced | Verdict::Translated => (YELLOW, None),
            Verdict::Unknown => return flow.verdict().as_str_name().to_owned(),
        };
        let Some(word) = of_policy.filter(|_| flow.kind() == kind::POLICY_VERDICT) else {
            return self.paint(colour, flow.verdict().as_str_name());
        };
        let named = flow
            .policies()
            .iter()
            .filter(|it| self.options.print_policy_names && !it.name.is_empty() && !it.kind.is_empty());
        let names: Vec<_> = named.map(|policy| format!("{} ({})", policy.name, policy.kind)).collect();
        self.paint(
            colour,
            &if names.is_empty() { word.to_owned() } else { safe(&format!("{word} BY {}", names.join(", "))) },
        )
    }

    fn summary(&self, flow: &Flow) -> String {
        let trace = flow.ip_trace_id.filter(|id| id.trace_id > 0).map(|id| format!("IP Trace ID: {}; ", id.trace_id));
        let auth = match flow.auth_type() {
            AuthType::Disabled => String::new(),
            auth => {
                format!("; Auth: {}", self.paint(if auth == AuthType::Spire { GREEN } else { RED }, auth.as_str_name()))
            }
        };
        format!("{}{}{auth}", trace.unwrap_or_default(), safe(&flow.summary))
    }
}

fn kind_text(flow: &Flow) -> String {
    if let Some(l7) = &flow.l7 {
        let step = l7.r#type().as_str_name().to_lowercase();
        return match flow.dns() {
            Some(dns) => format!("dns-{step} {}", dns.observation_source),
            None => format!("{}-{step}", if flow.http().is_some() { "http" } else { "l7" }),
        };
    }
    let code = flow.sub_kind() as u8;
    match flow.kind() {
        kind::TRACE => TracePoint::from_code(code).map_or_else(|| code.to_string(), |point| point.as_str().to_owned()),
        kind::DROP => DropReason(code).to_string(),
        kind::POLICY_VERDICT => {
            let matched = flow
                .policy_match_type
                .try_into()
                .ok()
                .and_then(MatchType::from_code)
                .map_or("unknown", MatchType::as_str);
            format!("policy-verdict:{matched} {}", flow.traffic_direction().as_str_name())
        }
        kind::CAPTURE => flow.debug_capture_point().as_str_name().to_owned(),
        kind::TRACE_SOCK => match Point::try_from(flow.sub_kind()).unwrap_or_default() {
            Point::SockXlatePointPreDirectionFwd => "pre-xlate-fwd",
            Point::SockXlatePointPostDirectionFwd => "post-xlate-fwd",
            Point::SockXlatePointPreDirectionRev => "pre-xlate-rev",
            Point::SockXlatePointPostDirectionRev => "post-xlate-rev",
            unknown @ Point::SockXlatePointUnknown => unknown.as_str_name(),
        }
        .to_owned(),
        _ => "UNKNOWN".to_owned(),
    }
}
