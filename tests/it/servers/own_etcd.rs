//! Plain hosts on three members of Debian's etcd, by the commands of `docs/store.md`.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use testbed::{Authority, wait_until};

use super::{add_pod, follow_page, start};
use crate::hosts::Hosts;
use crate::hosts::steps::{on_hosts, refuses, says};

const PAGE: &str = include_str!("../../../docs/store.md");
const FILES: &str = "--etcd-cafile=/mnt/ca.crt --etcd-certfile=/mnt/client.crt --etcd-keyfile=/mnt/client.key";

#[test]
fn a_cluster_on_an_etcd_survives_its_first_server() {
    on_hosts(start)
        .stage("etcd", start_etcd)
        .step("wrong options", refuse)
        .stage("a cluster", begin)
        .stage("a loss", lose_the_first)
        .run();
}

/// Members have the names of their hosts.
fn start_etcd(hosts: &Hosts) -> Result<()> {
    let members = [("a1", "192.168.50.31"), ("a2", "192.168.50.32"), ("a3", "192.168.50.33")];
    let authority = Authority::new(hosts.folder(), members.map(|(_, ip)| ip.to_owned()).into())?;
    ["etcd", "client"].iter().try_for_each(|name| authority.issue(name).map(drop))?;
    let all = members.map(|(name, ip)| format!("{name}=http://{ip}:2380")).join(",");
    for (name, ip) in members {
        hosts.host(name)?.run(&format!(
            "etcd --name={name} --data-dir=/var/lib/etcd-data --initial-cluster={all} --listen-peer-urls=http://{ip}:2380 \
             --initial-advertise-peer-urls=http://{ip}:2380 --listen-client-urls=https://{ip}:2379 \
             --advertise-client-urls=https://{ip}:2379 --client-cert-auth --trusted-ca-file=/mnt/ca.crt \
             --cert-file=/mnt/etcd.crt --key-file=/mnt/etcd.key >/var/log/causeway-etcd.log 2>&1 &"
        ))?;
    }
    let health = "causeway kvstore --cacert=/mnt/ca.crt --cert=/mnt/client.crt --key=/mnt/client.key \
                  --kvstore-opt=etcd.address=https://192.168.50.31:2379 endpoint health";
    says(hosts.host("a1")?, health, |health| health.starts_with("healthy"))
}

fn refuse(hosts: &Hosts) -> Result<()> {
    let a1 = hosts.host("a1")?;
    for (options, cause) in [
        (format!("https://127.0.0.1:2379 {FILES}"), "other hosts cannot reach"),
        (format!("https://192.168.50.31:2399 {FILES}"), "cannot use the etcd"),
        ("https://192.168.50.31:2379".to_owned(), "--etcd-cafile"),
        ("https://192.168.50.31:2379 --etcd-cafile=/mnt/ca.crt".to_owned(), "certificate"),
    ] {
        refuses(a1, &format!("causeway up --etcd-endpoints={options}"), cause)?;
    }
    a1.run("test ! -e /etc/causeway/pki/ca.key").map(drop)
}

fn begin(hosts: &Hosts) -> Result<()> {
    follow_page(hosts, PAGE, "Use an etcd of yours")?;
    let (a1, a2) = (hosts.host("a1")?, hosts.host("a2")?);
    a1.run("test ! -e /etc/causeway/store.yaml; causeway kvstore user list >/mnt/users; test ! -s /mnt/users")?;
    refuses(a1, "causeway token --revoke a2", "share one certificate")?;
    a2.run("causeway clustermesh enable; grep -q //192.168.50.32: /etc/causeway/apiserver.yaml")?;
    a2.run(&format!("causeway up >/mnt/join\n{}", add_pod("web"))).map(drop)
}

fn lose_the_first(hosts: &Hosts) -> Result<()> {
    let (a2, a4) = (hosts.host("a2")?, hosts.host("a4")?);
    hosts.host("a1")?.lose()?;
    let lost = Instant::now();
    wait_until("a pod with new labels starts", Duration::from_secs(30), || a2.run(&add_pod("later")).map(drop))?;
    ensure!(lost.elapsed() < Duration::from_secs(10), "a pod with new labels took {:.1?}", lost.elapsed());
    a4.run(&format!("$(cat /mnt/join)\n{}", add_pod("client")))?;
    says(a4, "ip netns exec client ping -c1 -W1 10.3.1.2; true", |ping| ping.contains("1 received"))?;
    a2.run("causeway leave --force")?;
    says(a4, "causeway kvstore member list", |list| list.lines().count() == 3)
}
