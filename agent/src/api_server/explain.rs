//! Serves `/policy/explain?src=&dst=&port=`: verdicts with their reasons, and the verdict of the kernel's map.
//!
//! With `path`, and optionally `method`, `host` and `headers` (lines of `NAME: VALUE`), it is about that HTTP request.

mod entity;
mod party;
mod service;

use std::collections::BTreeMap;
use std::sync::Arc;

use api::{PolicyTrace, TraceDirection, TraceParty, TraceVerdict};
use axum::Json;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use model::{Direction, Entity, HttpRequest, NumericIdentity, PortProto, Protocol, RuleResource};
use policy::explain::{Explanation, Party, Question, Reason, Request, explain};
use tables::RefusedPolicy;

use self::entity::find_each;
use self::party::{Found, find};
use super::{Failure, Shared, refused};
use crate::refused_policies::{is_meant_for, title};

/// Maximum number of a service's backends that are explained. They nearly always have the same identity.
const BACKENDS: usize = 8;

pub(super) async fn trace(
    State(shared): State<Arc<Shared>>,
    Query(query): Query<BTreeMap<String, String>>,
) -> Result<Json<Vec<PolicyTrace>>, Failure> {
    let get = |name: &str| {
        let value = query.get(name).map(String::as_str).filter(|value| !value.is_empty());
        value.ok_or_else(|| Failure::new(StatusCode::BAD_REQUEST, format!("query parameter {name} is required")))
    };
    let bad = |message: String| Failure::new(StatusCode::BAD_REQUEST, message);
    let port = port(get("port")?).map_err(bad)?;
    let sources = find_each(&shared, get("src")?).map_err(bad)?;
    let mut pairs = Vec::new();
    for source in &sources {
        for destination in find_each(&shared, get("dst")?).map_err(bad)? {
            pairs.extend(
                behind_service(&shared, source, destination, port)
                    .map_err(bad)?
                    .into_iter()
                    .map(|behind| (source, behind)),
            );
        }
    }
    let request = get("path").ok().map(|path| {
        let headers = get("headers").unwrap_or_default().lines().map(|line| line.split_once(':').unwrap_or((line, "")));
        let headers = headers.map(|(name, value)| (name.to_owned(), value.trim().to_owned())).collect();
        let (method, host) = (get("method").unwrap_or("GET").to_owned(), get("host").or_else(|_| get("dst")));
        Request::Http(HttpRequest { method, path: path.to_owned(), host: host.unwrap_or_default().to_owned(), headers })
    });
    let mut kernel = datapath::kernel::Pinned::new(&shared.bpf_root);
    let mut traces = Vec::new();
    for (source, (destination, port, note)) in &pairs {
        let port = *port;
        let egress = direction(&shared, &mut kernel, source, Direction::Egress, destination, (port, request.clone()));
        let ingress = direction(&shared, &mut kernel, destination, Direction::Ingress, source, (port, request.clone()));
        let verdict = match (egress.verdict, ingress.verdict) {
            (TraceVerdict::Denied, _) | (_, TraceVerdict::Denied) => TraceVerdict::Denied,
            (TraceVerdict::Elsewhere, _) | (_, TraceVerdict::Elsewhere) => TraceVerdict::Elsewhere,
            _ => TraceVerdict::Allowed,
        };
        let elsewhere =
            [(*source, &egress), (destination, &ingress)].map(|(party, trace)| by_another_node(&shared, party, trace));
        let notes: Vec<_> = note.clone().into_iter().chain(elsewhere.into_iter().flatten()).collect();
        let (source, destination, note) =
            (show(source), show(destination), (!notes.is_empty()).then(|| notes.join("; ")));
        traces.push(PolicyTrace { source, destination, port: port.to_string(), note, verdict, egress, ingress });
    }
    Ok(Json(traces))
}

/// Says so if the verdict for a pod of another node rests on files, which that node may not have.
fn by_another_node(shared: &Shared, pod: &Found, trace: &TraceDirection) -> Option<String> {
    let is_elsewhere = pod.endpoint.is_none() && pod.party.labels.cluster() == Some(&*shared.policy.cluster);
    let rules = shared.tables.rules.snapshot();
    let has_files =
        || rules.iter().filter_map(|row| row.rule.resource.file.as_deref()).any(|file| !k8s::is_applied(file));
    (is_elsewhere && !trace.enforced_by.is_empty() && has_files()).then(|| {
        format!(
            "{} is on another node, which decides by its own manifests; this is by those here (`causeway doctor` compares them)",
            show(pod).name
        )
    })
}

/// Parses `80`, `80/TCP` or `8/ICMP`; `0/ANY` means every packet.
fn port(text: &str) -> Result<PortProto, String> {
    let (number, proto) = text.split_once('/').unwrap_or((text, "TCP"));
    let bad = || format!("{text:?} is not a port such as 80, 53/UDP or 8/ICMP");
    Ok(PortProto::new(number.parse().map_err(|_| bad())?, proto.parse::<Protocol>().map_err(|_| bad())?))
}

/// Returns the parties behind a service's address, or the party itself if it is not a service.
fn behind_service(
    shared: &Shared,
    source: &Found,
    party: Found,
    port: PortProto,
) -> Result<Vec<(Found, PortProto, Option<String>)>, String> {
    let frontends = shared.tables.frontends.snapshot();
    let at = party.ip.map(|ip| model::L3n4Addr::new(ip, port.port, port.proto));
    let Some(frontend) = at.and_then(|at| frontends.get(&at)) else {
        let service =
            frontends.iter().find(|row| row.kind == tables::FrontendKind::ClusterIp && Some(row.addr.ip) == party.ip);
        return match service {
            Some(row) => Err(format!(
                "{} is the address of service {}, which has no port {port}: such packets are dropped",
                party.name, row.service
            )),
            None => Ok(vec![(party, port, None)]),
        };
    };
    let mut found: Vec<(Found, PortProto, Option<String>)> = Vec::new();
    let is_outside = Entity::World.selects(source.party.identity, &source.party.labels, shared.policy.aggregates);
    let client = match is_outside {
        true => service::Client::Outside(source.ip),
        false if source.party.identity == NumericIdentity::HOST => service::Client::Node,
        false => service::Client::Pod(source.ip),
    };
    let (backends, how) = service::reach(frontend, client)?;
    for backend in backends {
        let port = PortProto::new(backend.addr.port, backend.addr.proto);
        let party = find(shared, &backend.addr.ip.to_string())?;
        if found.len() < BACKENDS && !found.iter().any(|(other, at, _)| other.party == party.party && *at == port) {
            let note = format!(
                "{} is service {}; policy sees its backend {} ({how})",
                frontend.addr, frontend.service, backend.addr
            );
            found.push((party, port, Some(note)));
        }
    }
    Ok(found)
}

fn show(found: &Found) -> TraceParty {
    TraceParty {
        name: found.name.clone(),
        endpoint: found.endpoint.map(|id| id.0),
        identity: found.party.identity.get(),
        labels: found.party.labels.iter().map(ToString::to_string).collect(),
    }
}

/// Returns the verdict of one party's policy on the other.
fn direction(
    shared: &Shared,
    kernel: &mut datapath::kernel::Pinned,
    subject: &Found,
    direction: Direction,
    remote: &Found,
    (port, request): (PortProto, Option<Request>),
) -> TraceDirection {
    let plain = |verdict, reason: String| TraceDirection {
        verdict,
        reason,
        decided_by: Vec::new(),
        also_allowed_by: Vec::new(),
        enforced_by: Vec::new(),
        proxy_rules: Vec::new(),
        refused: Vec::new(),
        missing: Vec::new(),
        near: Vec::new(),
        advice: Vec::new(),
        kernel: None,
    };
    let identity = subject.party.identity;
    let pod = !identity.is_reserved() || identity == NumericIdentity::INIT || !subject.party.labels.is_empty();
    // Policy applies to pods whose labels are not known yet, and to health endpoints.
    let is_endpoint = [NumericIdentity::UNKNOWN, NumericIdentity::INIT, NumericIdentity::HEALTH].contains(&identity);
    let reserved = identity.reserved().filter(|_| !is_endpoint);
    let host = shared
        .host
        .as_ref()
        .filter(|_| identity == NumericIdentity::HOST)
        .map(|host| Party::new(identity, host.labels()));
    if let Some(reserved) = reserved.filter(|_| host.is_none()) {
        return plain(TraceVerdict::Allowed, format!("{reserved} is not a pod, so policy does not apply to it"));
    }
    if identity.scope() != model::IdentityScope::Global {
        return plain(
            TraceVerdict::Allowed,
            format!("identity {identity} is not a pod, so policy does not apply to it"),
        );
    }
    if !pod {
        return plain(TraceVerdict::Allowed, "its identity and its policy are unknown".to_owned());
    }
    let own = &shared.policy.cluster;
    if let Some(cluster) = subject.party.labels.cluster().filter(|cluster| *cluster != &**own) {
        let reason =
            format!("cluster {cluster} applies its own policies: run `causeway policy explain` on a node there");
        return plain(TraceVerdict::Elsewhere, reason);
    }
    let rules = shared.tables.rules.snapshot();
    let question = Question {
        subject: host.clone().unwrap_or_else(|| subject.party.clone()),
        direction,
        remote: remote.party.clone(),
        port,
        request,
    };
    let explained = explain(&question, rules.iter().map(|row| &row.rule), &shared.policy);
    let is_left_to_envoy = explained.reason == Reason::Request;
    let refused = shared.tables.refused_policies.snapshot();
    let refused = refused.iter().map(|row| &**row).filter(|row| is_meant_for(row, &subject.party.labels, direction));
    let mut answer = in_words(&question, explained, &refused.collect::<Vec<_>>());
    answer.missing = crate::partial_policies::lines(&rules, &question.subject.labels, direction);
    if subject.endpoint.is_some() || host.is_some() {
        let verdict = |allowed| if allowed { TraceVerdict::Allowed } else { TraceVerdict::Denied };
        let found = datapath::dump::verdict(
            kernel,
            identity.get(),
            direction,
            remote.party.identity.get(),
            shared.policy.aggregates,
            port,
        );
        answer.kernel = found.ok().flatten().map(verdict).filter(|_| !is_left_to_envoy);
        if shared.health.datapath.borrow().overflowed.iter().any(|overflow| overflow.set == identity.get()) {
            answer.verdict = TraceVerdict::Denied;
            answer.reason = "its policy does not fit the kernel's map, so all its traffic is denied".to_owned();
            answer.advice = vec!["fewer rules, or rules that select fewer identities".to_owned()];
        }
    }
    answer
}

/// Describes a verdict. `refused` are the refused policies that apply to the subject.
fn in_words(question: &Question, explained: Explanation, refused: &[&RefusedPolicy]) -> TraceDirection {
    let (direction, port) = (question.direction, question.port);
    let peer = peer(&question.remote);
    let reason = match explained.reason {
        Reason::Disabled => "policy is not enforced: the agent runs with --enable-policy=never".to_owned(),
        Reason::NotEnforced => match refused {
            [] => format!("no rule selects it for {direction}: nothing is enforced"),
            [policy] => {
                let policy = title(policy);
                format!("no rule in force selects it for {direction}, and {policy} is refused: nothing is enforced")
            }
            all => {
                let all = all.len();
                format!(
                    "no rule in force selects it for {direction}, and {all} policies for it are refused: nothing is enforced"
                )
            }
        },
        Reason::NoDefaultDeny => format!("the rules that select it for {direction} deny nothing by default"),
        Reason::LocalHost => "the host reaches its own pods (--allow-localhost)".to_owned(),
        Reason::Rule => format!("a rule allows {peer} on {port}"),
        Reason::DenyRule => format!("a deny rule matches {peer} on {port}"),
        Reason::Authentication => format!("a rule requires authentication on {port}, which cannot succeed for {peer}"),
        Reason::Request => format!("no rule allows this request on {port}"),
        Reason::Init => {
            "its labels are not known yet (identity 5, init): everything is denied until they are".to_owned()
        }
        Reason::Always => format!("default deny (--enable-policy=always): no rule allows {peer} on {port}"),
        Reason::DefaultDeny => format!("default deny: no rule allows {peer} on {port}"),
    };
    let texts = |resources: Vec<RuleResource>| resources.iter().map(ToString::to_string).collect();
    TraceDirection {
        verdict: if explained.allowed { TraceVerdict::Allowed } else { TraceVerdict::Denied },
        reason,
        decided_by: texts(explained.decided_by),
        also_allowed_by: texts(explained.also),
        enforced_by: texts(explained.enforced_by),
        proxy_rules: explained.proxy_rules,
        refused: refused.iter().map(|policy| refused::line(policy)).collect(),
        missing: Vec::new(),
        near: explained.near.iter().map(|near| format!("{} {}", near.rule, near.why)).collect(),
        advice: explained.advice,
        kernel: None,
    }
}

fn peer(party: &Party) -> String {
    match (party.identity.reserved(), party.identity.get()) {
        (_, 0) => format!("labels {}", party.labels),
        (Some(reserved), number) => format!("identity {number} ({reserved})"),
        (None, number) => format!("identity {number}"),
    }
}

#[cfg(test)]
mod tests;
