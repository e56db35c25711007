//! `causeway clustermesh inspect-policy-default-local-cluster`: which policies depend on that option.
//!
//! With the option, a peer selector that names no cluster selects pods of this cluster only. A policy is affected if the
//! agent's parser makes other rules of it with the option than without.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Result, anyhow, bail};
use cli_support::kubernetes::Options;
use cli_support::output::{Form, Output, print, visible};
use k8s::{Document, Object, ParseOptions, Text, Verdict};
use serde_json::Value;

/// Each kind with its API version, its name in paths, and its key in Cilium's JSON.
const KINDS: [(&str, &str, &str, &str); 3] = [
    ("CiliumNetworkPolicy", "cilium.io/v2", "ciliumnetworkpolicies", "ciliumNetworkPolicies"),
    (CLUSTERWIDE, "cilium.io/v2", "ciliumclusterwidenetworkpolicies", "ciliumClusterWideNetworkPolicies"),
    ("NetworkPolicy", "networking.k8s.io/v1", "networkpolicies", "networkPolicies"),
];
const CLUSTERWIDE: &str = "CiliumClusterwideNetworkPolicy";

#[derive(clap::Args)]
#[group(id = "inspect")]
pub(super) struct Args {
    /// Inspect all namespaces, and the policies without one [default: the namespace of -n, else that of the context]
    #[arg(long, short = 'A')]
    all_namespaces: bool,
    /// Inspect these files or directories instead of a cluster; - reads standard input
    #[arg(long, short = 'f', value_name = "PATH")]
    filename: Vec<PathBuf>,
}

/// Whether each policy is affected, by kind and name.
type Findings = BTreeMap<&'static str, BTreeMap<String, bool>>;

pub(super) async fn run(output: Output, place: &Options, args: &Args) -> Result<()> {
    let documents = if args.filename.is_empty() { of_cluster(place, args).await? } else { of_files(&args.filename)? };
    let findings = inspect(&documents);
    if output.output == Form::Table {
        return print(&text(&findings));
    }
    let by_key = KINDS.iter().filter_map(|(kind, _, _, key)| Some((key, findings.get(kind)?)));
    output.value(&by_key.collect::<BTreeMap<_, _>>())
}

async fn of_cluster(place: &Options, args: &Args) -> Result<Vec<Document>> {
    let cluster = place.cluster().await?;
    let namespace = place.namespace.as_deref().unwrap_or(cluster.default_namespace());
    let within = if args.all_namespaces { String::new() } else { format!("namespaces/{namespace}/") };
    let mut documents = Vec::new();
    for (kind, version, plural, _) in KINDS.into_iter().filter(|kind| args.all_namespaces || kind.0 != CLUSTERWIDE) {
        for mut object in cluster.list(&format!("/apis/{version}/{within}{plural}")).await? {
            // The items of a list may lack them.
            (object["apiVersion"], object["kind"]) = (Value::from(version), Value::from(kind));
            documents.extend(k8s::read(&kind.into(), &Text { text: object.to_string(), is_whole: true }).documents);
        }
    }
    Ok(documents)
}

fn of_files(paths: &[PathBuf]) -> Result<Vec<Document>> {
    let mut documents = Vec::new();
    for (name, reading) in paths.iter().flat_map(|path| k8s::read_path(path)) {
        let reading = reading.map_err(|why| anyhow!("{name}: {why}"))?;
        if let Some(broken) = reading.unreadable.first() {
            bail!("{name}, line {}: {}", broken.line, broken.why);
        }
        documents.extend(reading.documents);
    }
    Ok(documents)
}

fn inspect(documents: &[Document]) -> Findings {
    let mut findings = Findings::new();
    for document in documents {
        let parse = |default_local_cluster| {
            k8s::parse(document, &ParseOptions { default_local_cluster, ..ParseOptions::new("local") })
        };
        let ((Some(key), with), (_, without)) = (parse(true), parse(false)) else { continue };
        if !KINDS.iter().any(|(kind, ..)| *kind == key.kind) {
            continue;
        }
        match &with {
            Verdict::Taken(object, _) if matches!(**object, Object::Policy(_)) => {}
            _ => {
                eprintln!("warning: {} is not in force: `causeway policy validate` says why", visible(&key.to_string()))
            }
        }
        let name = format!("{}/{}", key.namespace, key.name).trim_start_matches('/').to_owned();
        findings.entry(key.kind).or_default().insert(name, with != without);
    }
    findings
}

fn text(findings: &Findings) -> String {
    let section = |kind: &str| {
        let all = findings.get(kind).cloned().unwrap_or_default();
        let affected: Vec<String> =
            all.iter().filter(|(_, is)| **is).map(|(name, _)| format!("\t⚠️ {}\n", visible(name))).collect();
        let sign = if affected.is_empty() { "✅" } else { "⚠️" };
        format!("{sign} {kind} {}/{}\n{}", affected.len(), all.len(), affected.concat())
    };
    KINDS.map(|(kind, ..)| section(kind)).join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_selectors_of_peers_without_a_cluster_are_affected() {
        let cilium = |name: &str, from: &str| {
            format!(
                "apiVersion: cilium.io/v2\nkind: CiliumNetworkPolicy\nmetadata: {{name: {name}, namespace: shop}}\n\
                 spec: {{endpointSelector: {{}}, ingress: [{from}]}}\n---\n"
            )
        };
        let file = cilium("any", "{fromEndpoints: [{matchLabels: {app: web}}]}")
            + &cilium("named", "{fromEndpoints: [{matchLabels: {io.cilium.k8s.policy.cluster: west}}]}")
            + &cilium("world", "{fromCIDR: [192.0.2.0/24]}")
            + "apiVersion: networking.k8s.io/v1\nkind: NetworkPolicy\nmetadata: {name: all, namespace: shop}\n\
               spec: {podSelector: {}, ingress: [{from: [{namespaceSelector: {}}]}]}\n";
        let documents = k8s::read(&"file".into(), &Text { text: file, is_whole: true }).documents;
        let expected = "⚠️ CiliumNetworkPolicy 1/3\n\t⚠️ shop/any\n\n✅ CiliumClusterwideNetworkPolicy 0/0\n\n\
                        ⚠️ NetworkPolicy 1/1\n\t⚠️ shop/all\n";
        assert_eq!(text(&inspect(&documents)), expected);
    }
}
