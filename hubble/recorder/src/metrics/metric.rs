//! What each metric counts. Names, labels and values are those that Cilium's dashboards ask for.

use hubble_flows::pb::layer4::Protocol;
use hubble_flows::pb::{DropReason, Flow, TrafficDirection, Verdict};
use hubble_flows::{Filters, kind};
use model::{MatchType, NumericIdentity, TracePoint};

use super::context::{self, Context};
use super::spec::Spec;
use crate::record::{icmp_name, rcode_name};

/// Counts a flow in a family, with these names and values of labels.
pub(super) type Add<'a> = dyn FnMut(Family, &[(&'static str, &str)]) + 'a;
/// Name and help.
pub(super) type Family = (&'static str, &'static str);
/// The name of a metric, its switches, and how it counts.
type Kind = (&'static str, &'static [&'static str], fn(&Metric, &Flow, &mut Add<'_>));

/// The one histogram. It observes the latency of its flows.
pub(super) const DURATION: Family =
    ("hubble_http_request_duration_seconds", "Time from the beginning of an HTTP request to the end of its response.");

const KINDS: [Kind; 10] = [
    ("dns", &["query", "ignoreAAAA"], dns),
    ("drop", &[], drops),
    ("flow", &[], flows),
    ("flows-to-world", &["any-drop", "port", "syn-only"], flows_to_world),
    // There are no exemplars. Most lists of metrics ask for them, so they must not be refused.
    ("http", &["exemplars"], http),
    ("httpV2", &["exemplars"], http),
    ("icmp", &[], icmp),
    ("policy", &[], policy),
    ("port-distribution", &[], ports),
    ("tcp", &[], tcp),
];

pub(super) struct Metric {
    kind: Kind,
    switches: Vec<&'static str>,
    pub(super) context: Context,
    filters: Filters,
}

impl Metric {
    pub(super) fn new(spec: &Spec) -> Result<Self, String> {
        let kind = KINDS.into_iter().find(|(name, ..)| name.eq_ignore_ascii_case(&spec.name));
        let kind = kind.ok_or_else(|| format!("there are {}", KINDS.map(|(name, ..)| name).join(", ")))?;
        let (mut switches, mut context) = (Vec::new(), Context::default());
        for setting in &spec.context_options {
            match kind.1.iter().find(|switch| switch.eq_ignore_ascii_case(&setting.name)) {
                Some(_) if setting.values == ["false"] => {}
                Some(switch) => switches.push(*switch),
                None if context.set(setting).map_err(|why| format!("{}: {why}", setting.name))? => {}
                None => {
                    let known = [kind.1, &["sourceContext", "destinationContext", "labelsContext"]].concat().join(", ");
                    return Err(format!("it has no option {:?}, but {known}", setting.name));
                }
            }
        }
        context.is_reversed = kind.0 == "httpV2";
        let filters = Filters::new(&spec.include_filters, &spec.exclude_filters).map_err(|error| error.to_string())?;
        Ok(Self { kind, switches, context, filters })
    }

    pub(super) fn name(&self) -> &'static str {
        self.kind.0
    }

    pub(super) fn has_labels_of(&self, other: &Self) -> bool {
        self.name() == other.name() && self.switches == other.switches && self.context == other.context
    }

    pub(super) fn count(&self, flow: &Flow, add: &mut Add<'_>) {
        if self.filters.pass(flow) {
            (self.kind.2)(self, flow, add);
        }
    }

    fn has(&self, switch: &str) -> bool {
        self.switches.contains(&switch)
    }
}

fn dns(metric: &Metric, flow: &Flow, add: &mut Add<'_>) {
    let Some(dns) = flow.dns().filter(|dns| !(metric.has("ignoreAAAA") && dns.qtypes == ["AAAA"])) else { return };
    let (qtypes, count) = (dns.qtypes.join(","), dns.ips.len().to_string());
    let query = Vec::from_iter(metric.has("query").then_some(("query", &*dns.query)));
    let (family, rcode) = match (flow.is_reply == Some(true), flow.verdict()) {
        (true, _) => (("hubble_dns_responses_total", "DNS answers."), rcode_name(dns.rcode)),
        (false, verdict) => (
            ("hubble_dns_queries_total", "DNS queries."),
            if verdict == Verdict::Dropped { "Policy denied" } else { "" },
        ),
    };
    add(family, &[&[("rcode", rcode), ("qtypes", &qtypes), ("ips_returned", &count)], &query[..]].concat());
    for record_type in &dns.rrtypes {
        let family = ("hubble_dns_response_types_total", "DNS answers by the types of their records.");
        add(family, &[&[("type", &**record_type), ("qtypes", &qtypes)], &query[..]].concat());
    }
}

fn drops(_: &Metric, flow: &Flow, add: &mut Add<'_>) {
    if flow.verdict() == Verdict::Dropped {
        let reason = flow.drop_reason_desc().as_str_name();
        add(
            ("hubble_drop_total", "Flows with the verdict DROPPED."),
            &[("reason", reason), ("protocol", protocol(flow))],
        );
    }
}

fn flows(_: &Metric, flow: &Flow, add: &mut Add<'_>) {
    let (kind, subtype) = match flow.kind() {
        kind::L7 => ("L7", protocol(flow)),
        kind::DROP => ("Drop", ""),
        kind::TRACE => ("Trace", TracePoint::from_code(flow.sub_kind() as u8).map_or("", TracePoint::as_str)),
        kind::POLICY_VERDICT => ("PolicyVerdict", ""),
        _ => ("TraceSock", ""),
    };
    let verdict = flow.verdict().as_str_name();
    let labels = [("protocol", protocol(flow)), ("type", kind), ("subtype", subtype), ("verdict", verdict)];
    add(("hubble_flows_processed_total", "Flows."), &labels);
}

fn flows_to_world(metric: &Metric, flow: &Flow, add: &mut Add<'_>) {
    let is_counted = match flow.verdict() {
        Verdict::Dropped => metric.has("any-drop") || flow.drop_reason_desc() == DropReason::PolicyDenied,
        // A Service's address has the identity of the world until it is translated.
        Verdict::Traced => false,
        _ => flow.is_reply != Some(true),
    };
    let is_syn = flow.tcp_flags().is_some_and(|flags| flags.syn);
    if is_counted && flow.l4.is_some() && flow.receiver().is_world() && (is_syn || !metric.has("syn-only")) {
        let port = flow.ports().map(|(_, port)| port.to_string()).unwrap_or_default();
        let labels = [("protocol", protocol(flow)), ("verdict", flow.verdict().as_str_name()), ("port", &port)];
        let family = ("hubble_flows_to_world_total", "Flows to addresses outside of all clusters.");
        add(family, &labels[..if metric.has("port") { 3 } else { 2 }]);
    }
}

/// `httpV2` counts a request when it is answered, with the client as its source.
fn http(metric: &Metric, flow: &Flow, add: &mut Add<'_>) {
    let Some(http) = flow.http() else { return };
    let reporter = if flow.traffic_direction() == TrafficDirection::Egress { "client" } else { "server" };
    let status = http.code.to_string();
    let labels = [("method", &*http.method), ("reporter", reporter), ("protocol", &http.protocol), ("status", &status)];
    let requests = ("hubble_http_requests_total", "HTTP requests.");
    match (flow.is_reply == Some(true), metric.context.is_reversed) {
        (false, true) => return,
        (false, false) => return add(requests, &labels[..3]),
        (true, true) => add(requests, &labels),
        (true, false) => add(("hubble_http_responses_total", "HTTP responses."), &labels),
    }
    add(DURATION, &labels[..2]);
}

fn icmp(_: &Metric, flow: &Flow, add: &mut Add<'_>) {
    let (family, name) = match flow.transport() {
        Some(Protocol::IcmPv4(icmp)) => ("IPv4", icmp_name(false, *icmp)),
        Some(Protocol::IcmPv6(icmp)) => ("IPv6", icmp_name(true, *icmp)),
        _ => return,
    };
    add(("hubble_icmp_total", "Flows of ICMP messages."), &[("family", family), ("type", &name)]);
}

fn policy(_: &Metric, flow: &Flow, add: &mut Add<'_>) {
    let matched = match flow.kind() {
        kind::POLICY_VERDICT if flow.sender().identity != NumericIdentity::HOST.get() => {
            MatchType::from_code(flow.policy_match_type as u8).map_or("unknown", MatchType::as_str).to_lowercase()
        }
        kind::L7 => format!("l7/{}", protocol(flow).to_lowercase()),
        _ => return,
    };
    let action = flow.verdict().as_str_name().to_lowercase();
    let labels = [("direction", context::direction(flow)), ("match", &matched), ("action", &action)];
    add(("hubble_policy_verdicts_total", "Verdicts of network policies."), &labels);
}

fn ports(_: &Metric, flow: &Flow, add: &mut Add<'_>) {
    if let Some(protocol) = flow.transport_name().filter(|_| is_forwarded(flow) && flow.is_reply == Some(false)) {
        let port = flow.ports().map_or(0, |(_, port)| port).to_string();
        add(
            ("hubble_port_distribution_total", "Flows by destination port."),
            &[("protocol", protocol), ("port", &port)],
        );
    }
}

fn tcp(_: &Metric, flow: &Flow, add: &mut Add<'_>) {
    let Some((flags, ip)) = flow.tcp_flags().zip(flow.ip.as_ref()).filter(|_| is_forwarded(flow)) else { return };
    let syn = if flags.ack { "SYN-ACK" } else { "SYN" };
    for (_, flag) in
        [(flags.fin, "FIN"), (flags.syn, syn), (flags.rst, "RST")].into_iter().filter(|(is_set, _)| *is_set)
    {
        let labels = [("flag", flag), ("family", ip.ip_version().as_str_name())];
        add(("hubble_tcp_flags_total", "Flows with the flags that open and close TCP connections."), &labels);
    }
}

fn is_forwarded(flow: &Flow) -> bool {
    matches!(flow.verdict(), Verdict::Forwarded | Verdict::Redirected)
}

fn protocol(flow: &Flow) -> &'static str {
    let of_layer_7 = flow.dns().map(|_| "DNS").or(flow.http().map(|_| "HTTP"));
    of_layer_7.or(flow.transport_name()).unwrap_or("Unknown L4")
}
