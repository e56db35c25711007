//! Fills a flow from a request that Envoy has reported, or from its answer.

use hubble_flows::pb::{self, Flow, FlowType, L7FlowType, Verdict};
use model::{EventTuple, HttpEvent, HttpVerdict, Protocol};

use super::{Event, packet, traffic_direction};

/// Returns the flow's subtype, of which HTTP has none.
pub(super) fn fill(flow: &mut Flow, event: &HttpEvent, is_answer: bool) -> i32 {
    packet::fill_translated(flow, &Event::tuple_of_http(event, is_answer), None);
    flow.set_type(FlowType::L7);
    flow.set_traffic_direction(traffic_direction(event.direction));
    // As in Cilium, the answer to a denied request is forwarded.
    flow.set_verdict(match event.verdict {
        HttpVerdict::Denied if !is_answer => Verdict::Dropped,
        HttpVerdict::Audited if !is_answer => Verdict::Audit,
        _ => Verdict::Forwarded,
    });
    let HttpEvent { protocol, method, url, .. } = event;
    let mut http =
        pb::Http { method: method.clone(), url: url.clone(), protocol: (*protocol).to_owned(), ..pb::Http::default() };
    let (kind, latency_ns) = if is_answer {
        http.code = event.status.unwrap_or_default().into();
        flow.summary = format!("{protocol} {} {}ms ({method} {url})", http.code, event.latency.as_millis());
        (L7FlowType::Response, event.latency.as_nanos() as u64)
    } else {
        http.headers = event.headers.iter().cloned().map(|(key, value)| pb::HttpHeader { key, value }).collect();
        flow.summary = match &event.verdict {
            HttpVerdict::Forwarded(names) if !names.is_empty() => {
                format!("{protocol} {method} {url} (mismatch: {})", names.join(", "))
            }
            _ => format!("{protocol} {method} {url}"),
        };
        (L7FlowType::Request, 0)
    };
    let parent = event.headers.iter().find(|(name, _)| name == "traceparent").and_then(|(_, value)| trace_id(value));
    flow.trace_context =
        parent.map(|id| pb::TraceContext { parent: Some(pb::TraceParent { trace_id: id.to_owned() }) });
    flow.is_reply = Some(is_answer);
    flow.l7 = Some(pb::Layer7 { r#type: kind.into(), latency_ns, record: Some(pb::layer7::Record::Http(http)) });
    0
}

/// The second field of W3C's header.
fn trace_id(parent: &str) -> Option<&str> {
    parent.split('-').nth(1).filter(|id| id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

impl Event {
    /// The addresses of a request or an answer, as in its packets.
    pub(crate) fn tuple_of_http(event: &HttpEvent, is_answer: bool) -> EventTuple {
        let (from, to) = if is_answer { (event.server, event.client) } else { (event.client, event.server) };
        let (proto, src_port, dst_port) = (Protocol::Tcp.number(), from.port(), to.port());
        EventTuple { src: from.ip(), dst: to.ip(), proto, src_port, dst_port, tcp_flags: 0 }
    }
}
