//! A cluster with what the other scenes cannot have: a tunnel over IPv6, and an API server that reads manifests. Since 0.3.0 also
//! an etcd of its own, a container of podman, and a former id.

use anyhow::Result;
use testbed::Authority;

use crate::hosts::Hosts;
use crate::hosts::steps::says;
use crate::upgrade::hosts::{join, start_hosts};
use crate::upgrade::release::{Release, V0_2};

pub(super) const NAMES: [&str; 2] = ["a1", "a2"];

const ETCD: &str = "/usr/bin/etcd --data-dir=/var/lib/causeway-etcd --listen-client-urls=https://192.168.50.31:2379 \
    --advertise-client-urls=https://192.168.50.31:2379 --client-cert-auth --trusted-ca-file=/etc/causeway/own/ca.crt \
    --cert-file=/etc/causeway/own/etcd.crt --key-file=/etc/causeway/own/etcd.key";
const ON_ETCD: &str = "--etcd-endpoints=https://192.168.50.31:2379 --etcd-cafile=/etc/causeway/own/ca.crt \
    --etcd-certfile=/etc/causeway/own/client.crt --etcd-keyfile=/etc/causeway/own/client.key";
const EXPORTER: &str = "/usr/bin/causeway clustermesh-apiserver clustermesh --cluster-name=other --cluster-id=9 \
    --k8s-manifests=/etc/causeway/manifests --state-dir=/var/lib/causeway-exporter --listen-client-urls=http://127.0.0.1:12479";

/// The call that podman makes for a container with labels.
const CONTAINER: &str = "ip netns add netns-1
    export CNI_COMMAND=ADD CNI_CONTAINERID=$(printf 'ab%.0s' {1..32}) CNI_NETNS=/run/netns/netns-1 CNI_IFNAME=eth0 CNI_PATH=/opt/cni/bin
    export CNI_ARGS='IgnoreUnknown=1;K8S_POD_NAME=shop;K8S_POD_LABELS=app:shop'
    /opt/cni/bin/causeway-cni <<<'{\"cniVersion\": \"1.0.0\", \"name\": \"causeway\", \"type\": \"causeway-cni\"}'";

pub(super) fn start(release: Release) -> Result<Hosts> {
    let hosts = start_hosts()?;
    std::fs::copy(release.package()?, hosts.folder().join("old.deb"))?;
    let (a1, a2) = (hosts.host("a1")?, hosts.host("a2")?);
    for host in [a1, a2] {
        host.run(
            "dpkg --install /mnt/old.deb; mkdir -p /etc/causeway/manifests
             echo 'underlay-protocol: ipv6' >>/etc/causeway/agent.yaml
             echo 'write-cni-conf-when-ready: /etc/cni/net.d/05-causeway.conflist' >>/etc/causeway/agent.yaml
             echo '{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {ports: [{port: 80}]}}' >/etc/causeway/manifests/web.yaml",
        )?;
    }
    a1.run(&unit("exporter", EXPORTER))?;
    if release != V0_2 {
        let authority = Authority::new(&a1.path("/etc/causeway/own"), vec!["192.168.50.31".to_owned()])?;
        ["etcd", "client"].iter().try_for_each(|name| authority.issue(name).map(drop))?;
        a1.run(&unit("etcd", ETCD))?;
    }
    let options = if release == V0_2 { "" } else { ON_ETCD };
    says(a1, &format!("causeway up --cluster-name alpha --cluster-id 3 {options}"), |_| true)?;
    join(&hosts, "a2", "")?;
    if release != V0_2 {
        a1.run(CONTAINER)?;
        for host in [a1, a2] {
            host.run(
                "sed -i 's/^cluster-id: .*/cluster-id: 5/' /etc/causeway/cluster.yaml
                 echo 'allow-cluster-change: true' >>/etc/causeway/cluster.yaml
                 systemctl try-restart causeway-operator causeway-join causeway-agent",
            )?;
        }
    }
    says(a1, "causeway map get tunnels", |rows| rows.contains("fd50::32"))?;
    Ok(hosts)
}

/// The commands that start a program, also after a reboot.
fn unit(name: &str, command: &str) -> String {
    format!(
        "printf '[Service]\\nExecStart=%s\\n' '{command}' >/etc/systemd/system/causeway-{name}.service
         systemctl enable --now causeway-{name}"
    )
}
