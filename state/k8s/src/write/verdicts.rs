//! Tells the authors of objects what became of them: policies, CiliumEnvoyConfigs and objects for BGP get the condition `Valid`, and every finding an Event.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use model::{EnvoyConfigName, bgp};
use serde_json::{Value, json};
use statedb::{Row, Writer};

use super::condition;
use super::event::{ObjectRef, warning};
use super::row::Write;
use crate::finding::{Finding, FindingKind};
use crate::kinds::CLUSTERWIDE;

/// Limit of Events for one object. A policy may repeat a mistake in each of its rules.
const MAX_EVENTS: usize = 5;

/// Keeps the writes for each object in a table.
pub(crate) struct Verdicts {
    writes: Writer<Write>,
    /// The keys of each object's rows.
    rows: BTreeMap<Arc<str>, Vec<Arc<str>>>,
}

// === impl Verdicts ===

impl Verdicts {
    pub(crate) fn new(writes: Writer<Write>) -> Self {
        Self { writes, rows: BTreeMap::new() }
    }

    pub(crate) fn handle_change(&mut self, now: SystemTime, name: &Arc<str>, object: &Value, findings: &[Finding]) {
        self.handle_delete(name);
        let event = |finding: &Finding| warning(object.into(), reason(finding), finding.why(), now);
        for write in findings.iter().take(MAX_EVENTS).map(event).chain(policy_status(object, findings, now)) {
            self.rows.entry(Arc::clone(name)).or_default().push(write.key());
            self.writes.upsert(write);
        }
    }

    pub(crate) fn handle_delete(&mut self, name: &str) {
        for key in self.rows.remove(name).unwrap_or_default() {
            self.writes.delete(&key);
        }
    }
}

fn reason(finding: &Finding) -> &'static str {
    match finding.kind {
        FindingKind::Refused => "Refused",
        FindingKind::Unsupported => "PartlyEnforced",
        FindingKind::Remark => "NoEffect",
    }
}

fn policy_status(object: &Value, findings: &[Finding], now: SystemTime) -> Option<Write> {
    let ObjectRef { kind, namespace, name, .. } = object.into();
    let path = match kind {
        "CiliumNetworkPolicy" => format!("/apis/cilium.io/v2/namespaces/{namespace}/ciliumnetworkpolicies/{name}"),
        CLUSTERWIDE => format!("/apis/cilium.io/v2/ciliumclusterwidenetworkpolicies/{name}"),
        EnvoyConfigName::KIND | EnvoyConfigName::CLUSTERWIDE_KIND => super::object::path(object),
        bgp::CLUSTER_CONFIG | bgp::PEER_CONFIG | bgp::ADVERTISEMENT => super::object::path(object),
        _ => return None,
    };
    let accepted = match kind {
        _ if kind.ends_with("Policy") => "agents enforce this policy",
        _ if kind.ends_with("EnvoyConfig") => "agents give this to Envoy",
        _ => "agents can use this",
    };
    let of_kind = |kind| findings.iter().filter(move |finding| finding.kind == kind);
    let missing: Vec<&str> = of_kind(FindingKind::Unsupported).map(Finding::why).take(MAX_EVENTS).collect();
    let valid = match of_kind(FindingKind::Refused).next() {
        Some(refusal) => json!({"type": "Valid", "status": "False", "reason": "Refused", "message": refusal.why()}),
        None if !missing.is_empty() => {
            json!({"type": "Valid", "status": "True", "reason": "PartlyEnforced", "message": missing.join("; ")})
        }
        None => {
            json!({"type": "Valid", "status": "True", "reason": "Accepted", "message": accepted})
        }
    };
    condition::set(&path, object, valid, now)
}
