//! Derives two files of the Helm chart from its `values.yaml`: the schema, and the defaults for templates, which
//! can read neither `values.yaml` nor the schema.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde_json::{Value, json};

const CHART: &str = "deploy/helm/causeway";

/// The generated files with their contents.
pub(super) fn files(root: &Path) -> Result<[(PathBuf, String); 2]> {
    let chart = root.join(CHART);
    let text = fs::read_to_string(chart.join("values.yaml")).context("read the chart's values.yaml")?;
    let values: Value = serde_saphyr::from_str(&text).context("parse the chart's values.yaml")?;
    let mut schema = schema("", &values);
    schema["$schema"] = "http://json-schema.org/draft-07/schema#".into();
    schema["$comment"] = "Generated from values.yaml by `cargo xtask codegen`.".into();
    let files = [("values.schema.json", schema), ("files/defaults.json", defaults("", &values))];
    Ok(files.map(|(name, value)| (chart.join(name), format!("{value:#}\n"))))
}

/// Applies `each` to the values of a section; `None` for a single value, and for a map whose keys the user chooses.
fn section(path: &str, value: &Value, each: fn(&str, &Value) -> Value) -> Option<Value> {
    let fields = value.as_object().filter(|fields| !fields.is_empty() && !path.ends_with(".nodeSelector"))?;
    Some(fields.iter().map(|(name, value)| (name.clone(), each(&format!("{path}.{name}"), value))).collect())
}

/// Lists and free maps are empty here, because a user who sets one to null wants it empty.
fn defaults(path: &str, value: &Value) -> Value {
    section(path, value, defaults).unwrap_or_else(|| match value {
        Value::Array(_) => json!([]),
        Value::Object(_) => json!({}),
        single => single.clone(),
    })
}

/// A value has the type of its default, unless it is listed here.
fn schema(path: &str, value: &Value) -> Value {
    if let Some(properties) = section(path, value, schema) {
        return json!({"type": "object", "properties": properties});
    }
    match (path, value) {
        (".cluster.name", _) => json!({"type": "string", "pattern": "^[a-z0-9]([-a-z0-9]{0,30}[a-z0-9])?$"}),
        (".cluster.id", _) => json!({"type": "integer", "minimum": 0, "maximum": 511}),
        (".defaultsOf", _) => json!({"enum": ["", "0.2.0", "0.3.0", "0.4.0"]}),
        // These have no default of their own: files/defaults-of.yaml gives it.
        (
            ".admissionPolicies.enabled"
            | ".cni.exclusive"
            | ".cni.uninstall"
            | ".hostPort.enabled"
            | ".hubble.enabled"
            | ".l7Proxy"
            | ".store.users.perNode",
            _,
        ) => {
            json!({"type": ["boolean", "null"]})
        }
        (".underlayProtocol", _) => json!({"type": ["string", "null"]}),
        (".store.members", _) => json!({"enum": [1, 3, 5, null]}),
        (".clustermesh.maxConnectedClusters", _) => json!({"enum": [255, 511]}),
        (".clustermesh.config.clusters", _) => json!({"type": ["array", "object"]}),
        (".clustermesh.apiserver.service.type", _) => json!({"enum": ["NodePort", "LoadBalancer", "ClusterIP"]}),
        _ if path.ends_with("TrafficPolicy") => json!({"enum": ["Cluster", "Local"]}),
        (".clustermesh.apiserver.tls.authMode", _) => json!({"enum": ["legacy", "migration", "cluster"]}),
        (".clustermesh.apiserver.tls.auto.method" | ".store.tls.method", _) => {
            json!({"enum": ["helm", "cronJob", "certmanager", null]})
        }
        (".hubble.tls.auto.method", _) => json!({"enum": ["", "helm", "cronJob", "certmanager"]}),
        // Cilium's chart has no default for these, and its users write them as texts, numbers or lists.
        (_, Value::Null) if path.starts_with(".hubble.") || path.contains(".podDisruptionBudget.") => json!({}),
        (
            ".hubble.relay.listenPort"
            | ".hubble.metrics.port"
            | ".hubble.relay.prometheus.port"
            | ".envoy.prometheus.port",
            _,
        ) => {
            json!({"type": ["string", "integer"]})
        }
        (".identityAllocationMode", _) => {
            json!({"enum": ["kvstore", "doublewrite-readkvstore", "doublewrite-readcrd", "crd"]})
        }
        (".ipam.mode", _) => json!({"enum": ["cluster-pool", "multi-pool", "kubernetes"]}),
        (".encryption.type", _) => json!({"enum": ["wireguard", "ipsec", "ztunnel"]}),
        (".tunnelProtocol", _) => json!({"enum": ["", "vxlan", "geneve"]}),
        (".policyOnUnsupported", _) => json!({"enum": ["closed", "open"]}),
        (".policyEnforcementMode", _) => json!({"enum": ["default", "always", "never"]}),
        (".bgpControlPlane.routerIDAllocation.mode", _) => json!({"enum": ["default", "ip-pool"]}),
        (".serviceNoBackendResponse", _) => json!({"enum": ["reject", "drop"]}),
        // `--set-string` is common for these.
        (".kubeProxyReplacement" | ".cgroup.autoMount.enabled" | ".enableIdentityMark", _) => {
            json!({"type": ["boolean", "string"]})
        }
        (".gatewayAPI.gatewayClass.create", _) => json!({"enum": ["auto", true, false, "true", "false"]}),
        (".k8sServicePort" | ".bpf.ctTcpMax" | ".bpf.ctAnyMax" | ".bpf.natMax", _) => {
            json!({"type": ["string", "integer"]})
        }
        (".bpf.mapDynamicSizeRatio", _) => json!({"type": ["string", "number"]}),
        _ if [".devices", ".k8s.apiServerURLs", ".nodePort.addresses"].contains(&path)
            || path.ends_with("CIDRList") =>
        {
            json!({"type": ["string", "array"]})
        }
        (_, Value::Bool(_)) => json!({"type": "boolean"}),
        (_, Value::Number(_)) => json!({"type": "integer", "minimum": 0}),
        (_, Value::Array(_)) => json!({"type": "array"}),
        (_, Value::Object(_)) => json!({"type": "object"}),
        (_, Value::String(_) | Value::Null) => json!({"type": "string"}),
    }
}
