//! Fills a flow from an event of the datapath. Each function returns the flow's subtype.

use std::net::{IpAddr, Ipv4Addr};

use hubble_flows::pb::layer4::Protocol;
use hubble_flows::pb::{self, Flow, FlowType, SctpChunkType, SocketTranslationPoint, TraceObservationPoint, Verdict};
use model::{DatapathEvent, Direction, DropReason, EventKind, EventTuple, TracePoint, TraceReason};

use super::{texts, traffic_direction};

pub(super) fn fill(flow: &mut Flow, event: &DatapathEvent, is_redirected: bool) -> i32 {
    flow.set_type(FlowType::L3L4);
    flow.ethernet = event
        .macs
        .map(|[source, destination]| pb::Ethernet { source: texts::mac(source), destination: texts::mac(destination) });
    match &event.tuple {
        Some(tuple) => fill_headers(flow, tuple, event.transport_header.as_ref()),
        None => "Ethernet".clone_into(&mut flow.summary),
    }
    if let Some(ip) = &mut flow.ip {
        ip.encrypted = event.is_encrypted;
    }
    match event.kind {
        EventKind::Drop { reason, direction, file, line } => {
            flow.set_verdict(Verdict::Dropped);
            set_reason(flow, reason);
            flow.traffic_direction = direction.map_or(0, |direction| traffic_direction(direction).into());
            flow.file = Some(pb::FileInfo { name: datapath::events::source_file(file).to_owned(), line: line.into() });
            reason.0.into()
        }
        EventKind::PolicyVerdict { direction, verdict, match_type, authentication, audited } => {
            flow.set_auth_type(match authentication {
                model::Authentication::Disabled => pb::AuthType::Disabled,
                // Hubble's API has no other name for a proof by certificates.
                model::Authentication::Required => pb::AuthType::Spire,
                model::Authentication::AlwaysFails => pb::AuthType::TestAlwaysFail,
            });
            flow.set_traffic_direction(traffic_direction(direction));
            flow.policy_match_type = match_type as u32;
            flow.set_verdict(match verdict {
                model::Verdict::Deny(_) if audited => Verdict::Audit,
                model::Verdict::Deny(_) => Verdict::Dropped,
                model::Verdict::Allow if !is_redirected => Verdict::Forwarded,
                model::Verdict::Allow | model::Verdict::Redirect(_) => Verdict::Redirected,
            });
            match verdict {
                model::Verdict::Deny(reason) if !audited => set_reason(flow, reason),
                // Policy is asked only about packets of the side that opens a connection.
                _ => flow.is_reply = Some(false),
            }
            0
        }
        EventKind::Trace { point, reason } => {
            // The programs name the receiving endpoint once they have begun to deliver to it.
            let enters = event.dst_endpoint.0 != 0;
            fill_trace(flow, point, reason, enters)
        }
        // The recorder makes events of their own of these.
        EventKind::Translation(_) => 0,
    }
}

/// Cilium translates Services at the socket, and reports that as a pair of flows. So do we, wherever it happens.
pub(super) fn fill_balancing(flow: &mut Flow, tuple: &EventTuple, is_done: bool, new_source: Option<IpAddr>) -> i32 {
    flow.set_type(FlowType::Sock);
    fill_translated(flow, tuple, new_source);
    flow.set_verdict(if is_done { Verdict::Translated } else { Verdict::Traced });
    flow.set_sock_xlate_point(match is_done {
        true => SocketTranslationPoint::SockXlatePointPostDirectionFwd,
        false => SocketTranslationPoint::SockXlatePointPreDirectionFwd,
    });
    flow.sock_xlate_point
}

pub(super) fn fill_masquerading(flow: &mut Flow, tuple: &EventTuple, new_source: IpAddr) -> i32 {
    flow.set_type(FlowType::L3L4);
    fill_translated(flow, tuple, Some(new_source));
    fill_trace(flow, TracePoint::ToNetwork, TraceReason::New, false)
}

/// Addresses and ports, for an event without a packet.
pub(super) fn fill_translated(flow: &mut Flow, tuple: &EventTuple, new_source: Option<IpAddr>) {
    let mut header = [0; 14];
    // Only echo requests are translated.
    header[0] = if tuple.src.is_ipv4() { 8 } else { 128 };
    fill_headers(flow, tuple, Some(&header));
    if let Some(pb::Layer4 { protocol: Some(Protocol::Tcp(tcp)) }) = &mut flow.l4 {
        tcp.flags = None;
        "TCP".clone_into(&mut flow.summary);
    }
    if let Some((ip, source)) = flow.ip.as_mut().zip(new_source) {
        ip.source_xlated = source.to_string();
    }
}

fn fill_trace(flow: &mut Flow, point: TracePoint, reason: TraceReason, enters: bool) -> i32 {
    flow.set_verdict(Verdict::Forwarded);
    flow.trace_observation_point = match point {
        TracePoint::ToEndpoint => TraceObservationPoint::ToEndpoint.into(),
        _ => point as i32,
    };
    flow.set_trace_reason(match reason {
        TraceReason::New => pb::TraceReason::New,
        TraceReason::Established => pb::TraceReason::Established,
        TraceReason::Reply => pb::TraceReason::Reply,
        TraceReason::Related => pb::TraceReason::Related,
        TraceReason::Reserved | TraceReason::Unknown => return point as i32,
    });
    let is_reply = reason == TraceReason::Reply;
    flow.is_reply = Some(is_reply);
    flow.set_traffic_direction(traffic_direction(if enters == is_reply {
        Direction::Egress
    } else {
        Direction::Ingress
    }));
    point as i32
}

fn set_reason(flow: &mut Flow, reason: DropReason) {
    (flow.drop_reason, flow.drop_reason_desc) = (reason.0.into(), reason.0.into());
}

fn fill_headers(flow: &mut Flow, tuple: &EventTuple, header: Option<&[u8; 14]>) {
    let version = if tuple.src.is_ipv4() { pb::IpVersion::IPv4 } else { pb::IpVersion::IPv6 };
    let (source, destination) = (tuple.src.to_string(), tuple.dst.to_string());
    flow.ip = Some(pb::Ip { source, destination, ip_version: version.into(), ..pb::Ip::default() });
    flow.l4 = header.and_then(|header| transport(tuple, header)).map(|it| pb::Layer4 { protocol: Some(it) });
    flow.summary = match flow.transport() {
        Some(Protocol::Tcp(tcp)) => {
            let mut summary = String::with_capacity(32) + "TCP Flags: ";
            for (at, name) in tcp.flags.unwrap_or_default().names().enumerate() {
                summary.extend([if at > 0 { ", " } else { "" }, name]);
            }
            summary
        }
        Some(Protocol::IcmPv4(icmp)) => format!("ICMPv4 {}", texts::icmp_name(false, *icmp)),
        Some(Protocol::IcmPv6(icmp)) => format!("ICMPv6 {}", texts::icmp_name(true, *icmp)),
        _ => flow.transport_name().unwrap_or(version.as_str_name()).to_owned(),
    };
}

fn transport(tuple: &EventTuple, header: &[u8; 14]) -> Option<Protocol> {
    let (source_port, destination_port) = (tuple.src_port.into(), tuple.dst_port.into());
    let byte = |at: usize| u32::from(header[at]);
    Some(match tuple.proto {
        1 => Protocol::IcmPv4(pb::Icmp { r#type: byte(0), code: byte(1) }),
        2 => {
            let group = Ipv4Addr::new(header[4], header[5], header[6], header[7]);
            Protocol::Igmp(pb::Igmp { r#type: byte(0), group_address: group.to_string() })
        }
        6 => {
            let [fin, syn, rst, psh, ack, urg, ece, cwr] = std::array::from_fn(|bit| header[13] & (1 << bit) != 0);
            let flags = pb::TcpFlags { fin, syn, rst, psh, ack, urg, ece, cwr, ns: header[12] & 1 != 0 };
            Protocol::Tcp(pb::Tcp { source_port, destination_port, flags: Some(flags) })
        }
        17 => Protocol::Udp(pb::Udp { source_port, destination_port }),
        58 => Protocol::IcmPv6(pb::Icmp { r#type: byte(0), code: byte(1) }),
        112 => Protocol::Vrrp(pb::Vrrp { r#type: byte(0) & 0xf, vrid: byte(1), priority: byte(2) }),
        132 => {
            let chunk_type = match header[12] {
                1 => SctpChunkType::Init,
                2 => SctpChunkType::InitAck,
                6 => SctpChunkType::Abort,
                7 => SctpChunkType::Shutdown,
                8 => SctpChunkType::ShutdownAck,
                14 => SctpChunkType::ShutdownComplete,
                _ => SctpChunkType::Unsupported,
            };
            Protocol::Sctp(pb::Sctp { source_port, destination_port, chunk_type: chunk_type.into() })
        }
        _ => return None,
    })
}
