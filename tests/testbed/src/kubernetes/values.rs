//! The Helm values of the two clusters. They differ in every mode, so that one run tries all of them.
//!
//! | | east | west |
//! |---|---|---|
//! | store | the chart's | an etcd outside, with certificates from a Secret |
//! | certificates | by Helm | by a CronJob |
//! | pod ranges | of the Node objects | from the operator |
//! | identities | also objects | in the store only |
//! | the other cluster | mirrored | read by each agent |
//! | kube-proxy | missing | replaced |
//! | egress gateways, BGP | off | on |
//! | fast paths | the defaults | also sockets and, without encryption, tunnel and host routing |
//! | Hubble | with relay, page and metrics | with relay, exporter, and certificates by the CronJob |

use std::fs;

use anyhow::Result;
use serde_json::{Value, json};

use super::cluster::Cluster;
use crate::{Authority, Ledger, Process, authority_file};

/// `cargo xtask` makes it.
pub(super) const ENVOY_IMAGE: &str = "localhost/envoy:1";

pub(super) fn east(east: &Cluster) -> Value {
    let mut values = common(east);
    values["k8sServiceHost"] = "auto".into();
    values["ipam"]["mode"] = "kubernetes".into();
    values["identityAllocationMode"] = "crd".into();
    values["cni"]["chainingMode"] = "portmap".into();
    values["clustermesh"]["apiserver"]["tls"] = json!({"auto": {"method": "helm"}});
    values["prometheus"]["enabled"] = true.into();
    values["hubble"] = json!({
        "allowClusters": ["west"], "relay": {"enabled": true}, "ui": {"enabled": true},
        "metrics": {"enabled": ["dns:query;ignoreAAAA", "drop:labelsContext=source_app,destination_workload", "httpV2"]},
    });
    values
}

/// Starts the etcd of west, too.
pub(super) fn west(west: &Cluster, ledger: &mut Ledger) -> Result<Value> {
    let mut values = common(west);
    values["k8sServiceHost"] = json!(west.plan.store_ip);
    values["kubeProxyReplacement"] = true.into();
    values["socketLB"]["enabled"] = true.into();
    values["bpf"] = json!({"encapsulation": true, "hostLegacyRouting": false});
    values["egressGateway"]["enabled"] = true.into();
    values["bgpControlPlane"]["enabled"] = true.into();
    values["ingressController"] = json!({"enabled": true, "service": {"type": "NodePort", "insecureNodePort": 30080}});
    values["etcd"] = json!({"enabled": true, "ssl": true, "endpoints": [start_etcd(west, ledger)?]});
    values["clustermesh"]["apiserver"]["tls"] = json!({"authMode": "cluster"});
    values["hubble"] = json!({
        "allowClusters": ["east"], "relay": {"enabled": true}, "tls": {"auto": {"method": "cronJob"}},
        "export": {"static": {"enabled": true, "filePath": "stdout", "allowList": [r#"{"verdict":["DROPPED"]}"#]}},
    });
    Ok(values)
}

pub(super) fn with_encryption(mut values: Value, is_on: bool) -> Value {
    if is_on {
        values["encryption"] = json!({"enabled": true, "type": "wireguard", "wireguard": {"userspaceFallback": true}});
        // The cluster of stock Cilium that joins later does not encrypt.
        values["encryption"]["clearClusters"] = json!(["north"]);
        values["bpf"] = json!({"encapsulation": false, "hostLegacyRouting": true});
    }
    values
}

fn common(own: &Cluster) -> Value {
    json!({
        "cluster": {"name": own.plan.name, "id": own.plan.id},
        "ipv6": {"enabled": true},
        "envoy": {"image": {"override": ENVOY_IMAGE}, "secrets": ["default/token"]},
        // No kube-proxy would lead other clusters to another node.
        "clustermesh": {"apiserver": {"nodeSelector": {"kubernetes.io/hostname": own.nodes[0].plan.name}}},
    })
}

/// Starts an etcd beside the control plane, and creates the Secret for its clients. Returns its URL.
fn start_etcd(cluster: &Cluster, ledger: &mut Ledger) -> Result<String> {
    let (home, ip) = (cluster.api.home.with_file_name("etcd"), cluster.plan.store_ip);
    let (authority, url) = (Authority::new(&home, vec![ip.to_string()])?, format!("https://{ip}:2479"));
    let (cert, key) = authority.issue("etcd")?;
    let mut words =
        ["etcd", "--client-cert-auth", "--listen-peer-urls=http://127.0.0.1:2480"].map(str::to_owned).to_vec();
    words.extend([format!("--listen-client-urls={url}"), format!("--advertise-client-urls={url}")]);
    let files = [
        ("data-dir", home.join("data")),
        ("cert-file", cert),
        ("key-file", key),
        ("trusted-ca-file", authority_file(&home)),
    ];
    words.extend(files.map(|(flag, path)| format!("--{flag}={}", path.display())));
    Process::start(ledger, "etcd", &cluster.plan.store_netns, &home.join("etcd.log"), &words)?;
    let (cert, key) = authority.issue("client")?;
    cluster.apply(json!({
        "apiVersion": "v1", "kind": "Secret", "metadata": {"name": "cilium-etcd-secrets", "namespace": "kube-system"},
        "stringData": {
            "etcd-client-ca.crt": fs::read_to_string(authority_file(&home))?,
            "etcd-client.crt": fs::read_to_string(cert)?,
            "etcd-client.key": fs::read_to_string(key)?,
        },
    }))?;
    Ok(url)
}
