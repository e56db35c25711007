//! What stands in for a Cilium agent: the objects that one writes, and a VXLAN device that sends what one sends.
//!
//! The cluster has one node with one pod, `web`, whose address is in the namespace of the node. Its packets go to UDP port 8472
//! of the node that has their destination, with the pod's identity as the VNI. Nodes and backends of other clusters are taken
//! from the copies that kvstoremesh has made.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};

use super::Cilium;
use crate::server::{self, Server};
use crate::{Pod, PodSpec, run};

/// Time limit for an answer of a pod.
const ANSWER: Duration = Duration::from_secs(5);

impl Cilium {
    /// The address of the pod.
    pub fn pod_ip(&self) -> Ipv4Addr {
        Ipv4Addr::new(10, self.plan.id as u8, 0, 10)
    }

    /// The number of its identity.
    pub fn identity(&self) -> u32 {
        (self.plan.id << 16) + 4242
    }

    /// Adds the node and its pod, which tells its clients `web-CLUSTER` for as long as the server is kept.
    ///
    /// # Errors
    ///
    /// When the kernel or Kubernetes refuses.
    pub fn add_node(&self) -> Result<Server> {
        let (name, host, ip) = (&self.plan.name, self.plan.store_ip, self.pod_ip());
        // Cilium leaves the pod's own MAC addresses in a packet, and a macvlan in this mode takes frames for any address.
        let devices = format!(
            "ip link add tunnel type vxlan external dstport 8472; ip link set tunnel arp off up
             ip link add pod link tunnel type macvlan mode passthru; ip address add {ip}/32 dev pod; ip link set pod up
             for device in all pod; do echo 0 > /proc/sys/net/ipv4/conf/$device/rp_filter; done"
        );
        run(&self.plan.store_netns, &["sh", "-ec", &devices])?;
        let labels = json!({
            "k8s:app": "web",
            "k8s:io.cilium.k8s.namespace.labels.kubernetes.io/metadata.name": "default",
            "k8s:io.cilium.k8s.policy.cluster": name,
            "k8s:io.cilium.k8s.policy.serviceaccount": "default",
            "k8s:io.kubernetes.pod.namespace": "default",
        });
        let range = format!("10.{}.0.0/24", self.plan.id);
        let node = json!({"addresses": [{"type": "InternalIP", "ip": host}], "ipam": {"podCIDRs": [range]}});
        let endpoint =
            json!({"identity": {"id": self.identity()}, "networking": {"addressing": [{"ipv4": ip}], "node": host}});
        for (kind, name, field, content) in [
            ("CiliumNode", format!("{name}-0"), "spec", node),
            ("CiliumIdentity", self.identity().to_string(), "security-labels", labels),
            ("CiliumEndpoint", "web".to_owned(), "status", endpoint),
        ] {
            self.apply(
                &json!({"apiVersion": "cilium.io/v2", "kind": kind, "metadata": {"name": name}, field: content}),
            )?;
        }
        Server::start_in(&self.plan.store_netns, &format!("web-{name}"))
    }

    /// Removes the node, as when it is drained. The objects of the pod and of its identity stay.
    ///
    /// # Errors
    ///
    /// As [`add_node`](Self::add_node).
    pub fn remove_node(&self) -> Result<()> {
        self.kubectl(&format!("delete ciliumnode {}-0", self.plan.name))?;
        run(&self.plan.store_netns, &["ip", "link", "delete", "tunnel"]).map(drop)
    }

    /// Creates or changes a global Service in the namespace default, with one backend.
    ///
    /// # Errors
    ///
    /// When Kubernetes refuses.
    pub fn set_service(&self, name: &str, backend: Ipv4Addr, is_shared: bool) -> Result<()> {
        let annotations =
            json!({"service.cilium.io/global": "true", "service.cilium.io/shared": is_shared.to_string()});
        self.apply(&json!({
            "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
            "metadata": {"name": name, "labels": {"kubernetes.io/service-name": name}},
            "addressType": "IPv4", "endpoints": [{"addresses": [backend]}], "ports": [{"port": server::PORT}],
        }))?;
        self.apply(&json!({
            "apiVersion": "v1", "kind": "Service", "metadata": {"name": name, "annotations": annotations},
            "spec": {"ports": [{"port": server::PORT}]},
        }))
    }

    /// Routes the pod ranges of all mirrored nodes through the tunnel.
    ///
    /// # Errors
    ///
    /// When a node cannot be understood, or the kernel refuses.
    pub fn route(&self) -> Result<()> {
        for node in self.mirrored("cache/nodes/v1/")? {
            let node: Value = serde_json::from_str(&node)?;
            let addresses =
                node["IPAddresses"].as_array().into_iter().flatten().filter(|it| it["Type"] == "InternalIP");
            let host = addresses.filter_map(|address| address["IP"].as_str()?.parse::<Ipv4Addr>().ok()).next();
            let (Some(host), Some(net), Some(mask)) =
                (host, node["IPv4AllocCIDR"]["IP"].as_str(), node["IPv4AllocCIDR"]["Mask"].as_str())
            else {
                continue;
            };
            let bits: u32 = BASE64_STANDARD.decode(mask)?.iter().map(|byte| byte.count_ones()).sum();
            let (identity, source) = (self.identity(), self.pod_ip());
            let route =
                format!("ip route replace {net}/{bits} encap ip id {identity} dst {host} dev tunnel src {source}");
            run(&self.plan.store_netns, &route.split(' ').collect::<Vec<_>>())?;
        }
        Ok(())
    }

    /// Asks every IPv4 backend that other clusters have for a Service, from the pod. Returns the names that they tell.
    ///
    /// # Errors
    ///
    /// When one does not answer.
    pub fn ask_backends(&self, service: &str) -> Result<BTreeSet<String>> {
        let services = self.mirrored("cache/services/v1/")?;
        self.route()?;
        let netns = Path::new(&self.plan.store_netns);
        let pod =
            Pod::of_runtime(PodSpec::new("default", "web", "web"), "", netns, self.pod_ip(), Ipv6Addr::UNSPECIFIED);
        let mut names = BTreeSet::new();
        for found in services {
            let found: Value = serde_json::from_str(&found)?;
            let backends =
                found["backends"].as_object().filter(|_| found["name"] == service && found["shared"] == true);
            for ip in backends.into_iter().flatten().filter_map(|(ip, _)| ip.parse::<Ipv4Addr>().ok()) {
                let answer = server::ask(&pod, (IpAddr::V4(ip), server::PORT).into(), ANSWER);
                names.insert(answer.with_context(|| format!("a backend of {service} in {}", found["cluster"]))?);
            }
        }
        Ok(names)
    }
}
