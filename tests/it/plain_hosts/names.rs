//! The agent as the name server of its pods.

use anyhow::{Result, ensure};

use super::{POLICY, SERVICE, apply, get};
use crate::hosts::steps::says;
use crate::hosts::{Host, Hosts};

/// Gives a host a resolver at loopback, where pods cannot reach it. It knows `outside.test`, a web server on the bridge's network.
fn start_resolver(hosts: &Hosts, host: &Host) -> Result<()> {
    hosts.host("a3")?.run("mkdir /srv/out; echo outside >/srv/out/index.html; busybox httpd -p 80 -h /srv/out")?;
    host.run(
        "dnsmasq --conf-file=/dev/null --no-resolv --no-hosts --bind-interfaces --listen-address=127.0.0.53 \
             --address=/outside.test/192.168.50.33 --local=/test/
         rm /etc/resolv.conf; echo nameserver 127.0.0.53 >/etc/resolv.conf",
    )
    .map(drop)
}

pub(super) fn pods_find_services_and_other_names(hosts: &Hosts) -> Result<()> {
    let (a1, a2) = (hosts.host("a1")?, hosts.host("a2")?);
    start_resolver(hosts, a1)?;
    apply(a1, &SERVICE.replace("name: web", "name: each").replace("spec: {", "spec: {clusterIP: None, "))?;
    for options in ["", "use-vc"] {
        for (name, answer) in [
            ("web.default.svc.cluster.local", "hello"),
            ("web.default", "hello"),
            ("each:8080", "hello"),
            ("outside.test", "outside"),
        ] {
            says(a1, &format!("RES_OPTIONS={options} {}", get("client", name)), |said| said.trim() == answer)?;
        }
    }
    a1.fails("ip netns exec client getent hosts none.default.svc.cluster.local.")?;
    // It is no open resolver.
    let from_afar =
        a2.run("ip netns exec web timeout 1 busybox nslookup web.default.svc.cluster.local 10.3.0.1 || true")?;
    let from_near =
        a2.run("ip netns exec web timeout 1 busybox nslookup web.default.svc.cluster.local 10.3.1.1 || true")?;
    ensure!(from_near.contains("Name:") && !from_afar.contains("Name:"), "{from_near}{from_afar}");
    a1.run("causeway delete service each").map(drop)
}

pub(super) fn dns_rules_see_the_answers(hosts: &Hosts) -> Result<()> {
    let a1 = hosts.host("a1")?;
    start_resolver(hosts, a1)?;
    let page = include_str!("../../../docs/containers.md");
    let rule = page.split("```").find_map(|block| block.strip_prefix("yaml\negress:")).unwrap_or_default();
    let rules = format!("egress:{rule}- toFQDNs: [{{matchName: outside.test}}]").replace('\n', "\n  ");
    let head = POLICY.split("spec:").next().unwrap_or_default().replace("web", "client");
    apply(a1, &format!("{head}spec:\n  endpointSelector: {{matchLabels: {{app: client}}}}\n  {rules}"))?;
    let both = [get("client", "web"), get("client", "outside.test")].join("\n");
    says(a1, &both, |answers| answers == "no answer\noutside\n")
}
