//! Says what would let a dropped packet pass, by the policies that are in force now.

use hubble_flows::EndpointFields;
use hubble_flows::pb::{DropReason, Flow, TrafficDirection, Verdict};
use model::{Direction, NumericIdentity, PortProto, Protocol};
use policy::explain::{self, Party, Question, Request};

use crate::Tables;

/// Rules that nearly allow a packet and are named.
const MAX_NEAR: usize = 5;

/// Sentences; none for a flow that passed.
pub(super) fn explain(flow: &Flow, tables: &Tables, options: &policy::Options) -> Vec<String> {
    let sentence = match flow.drop_reason_desc() {
        _ if !flow.is_denied() => return Vec::new(),
        _ if flow.verdict() == Verdict::Audit || flow.l7.is_some() => return of_policy(flow, tables, options),
        DropReason::PolicyDenied | DropReason::PolicyDeny => return of_policy(flow, tables, options),
        DropReason::ServiceBackendNotFound => "the Service needs a ready backend: see `causeway service list`",
        DropReason::InvalidSourceIp => {
            "a pod may send only from its own address, unless --enable-source-ip-verification=false"
        }
        DropReason::DeniedByLbSrcRangeCheck => "add the client to loadBalancerSourceRanges of the Service",
        DropReason::DropEpNotReady | DropReason::NoConfigurationAvailableToPerformPolicyDecision => {
            "the pod's policy was not in the kernel yet, or does not fit: see `causeway endpoint list`"
        }
        DropReason::NoEgressGateway | DropReason::DropNoEgressIp => {
            "its egress gateway policy needs a gateway that is up"
        }
        _ => "no policy causes this drop, and none could allow the packet",
    };
    vec![sentence.to_owned()]
}

fn of_policy(flow: &Flow, tables: &Tables, options: &policy::Options) -> Vec<String> {
    let (direction, subject, remote) = match flow.traffic_direction() {
        TrafficDirection::Egress => (Direction::Egress, flow.sender(), flow.receiver()),
        _ => (Direction::Ingress, flow.receiver(), flow.sender()),
    };
    let party = |end: &EndpointFields| {
        Party::new(
            NumericIdentity::new(end.identity),
            end.labels.iter().filter_map(|label| label.parse().ok()).collect(),
        )
    };
    let is_host = subject.identity == NumericIdentity::HOST.get();
    let subject = if is_host { Party::new(NumericIdentity::HOST, tables.host.labels()) } else { party(subject) };
    let (protocol, port) = flow.policy_port().unwrap_or_default();
    let port = PortProto::new(port, Protocol::from_number(protocol).unwrap_or(Protocol::Any));
    let request = flow.dns().map(|dns| Request::Dns(dns.query.clone()));
    let request = request.or_else(|| {
        let http = flow.http()?;
        let target = http.url.split_once("://")?.1;
        let (host, path) = target.split_at(target.find('/').unwrap_or(target.len()));
        let headers = http.headers.iter().map(|header| (header.key.clone(), header.value.clone())).collect();
        Some(Request::Http(model::HttpRequest {
            method: http.method.clone(),
            path: path.to_owned(),
            host: host.to_owned(),
            headers,
        }))
    });
    let (question, rules) =
        (Question { subject, direction, remote: party(remote), port, request }, tables.rules.snapshot());
    let explanation = explain::explain(&question, rules.iter().map(|row| &row.rule), options);
    if explanation.allowed {
        return vec!["the policies that are in force now allow it".to_owned()];
    }
    let near = explanation.near.iter().take(MAX_NEAR).map(|near| format!("{} {}", near.rule, near.why));
    let rules = explanation.proxy_rules.iter().take(MAX_NEAR).map(|rule| format!("allowed is only {rule}"));
    near.chain(rules).chain(explanation.advice.iter().cloned()).collect()
}
