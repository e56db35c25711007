//! The files for kubeadm. They change only what nodes that share one small machine without internet need.

use std::net::SocketAddr;

use serde_json::{Value, json};

use super::variant::Variant;

const API: &str = "kubeadm.k8s.io/v1beta4";

/// Like a plain `kubeadm init`, it names no range of pods.
pub(super) fn init(variant: &Variant, server: SocketAddr, token: &str) -> String {
    // A process that loses its lease ends, and on a busy machine that is soon.
    let alone = json!({"extraArgs": [{"name": "leader-elect", "value": "false"}]});
    let skipped: Vec<&str> =
        ["preflight"].into_iter().chain(variant.proxy.is_none().then_some("addon/kube-proxy")).collect();
    documents(&[
        json!({
            "apiVersion": API, "kind": "InitConfiguration", "skipPhases": skipped, "bootstrapTokens": [{"token": token}],
            "localAPIEndpoint": {"advertiseAddress": server.ip(), "bindPort": server.port()},
        }),
        json!({
            "apiVersion": API, "kind": "ClusterConfiguration", "kubernetesVersion": "v1.34.3", "imageRepository": "localhost",
            "networking": {"serviceSubnet": variant.by_family("10.96.0.0/12", "fd96::/112")},
            "dns": {"imageTag": "v1.13.2"},
            "controllerManager": alone, "scheduler": alone,
        }),
        json!({
            "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration",
            "cgroupDriver": "cgroupfs", "cgroupsPerQOS": false, "enforceNodeAllocatable": ["none"], "failSwapOn": false,
            "evictionHard": {"memory.available": "50Mi"}, "imageGCHighThresholdPercent": 100, "resolvConf": "/etc/resolv.conf",
        }),
        json!({
            "apiVersion": "kubeproxy.config.k8s.io/v1alpha1", "kind": "KubeProxyConfiguration", "mode": variant.proxy,
            // That limit is the whole machine's.
            "conntrack": {"maxPerCore": 0},
        }),
    ])
}

pub(super) fn join(server: SocketAddr, token: &str) -> String {
    let discovery = json!({"token": token, "apiServerEndpoint": server, "unsafeSkipCAVerification": true});
    documents(&[json!({
        "apiVersion": API, "kind": "JoinConfiguration", "skipPhases": ["preflight"], "discovery": {"bootstrapToken": discovery},
    })])
}

/// With comments in front, kubeadm reads them as YAML.
fn documents(all: &[Value]) -> String {
    all.iter().map(|document| format!("# {}\n{document}\n", document["kind"])).collect::<Vec<_>>().join("---\n")
}
