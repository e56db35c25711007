//! Two clusters meet by `invite`, `join` and `accept`, keep their certificates fresh, and part again.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use testbed::wait_until;

use crate::hosts::steps::says;
use crate::hosts::{Host, Hosts, WITHIN};
use crate::installed::page;

const PAGE: &str = include_str!("../../../docs/clustermesh.md");

/// Types the commands of the page's section on plain hosts.
pub(super) fn the_page_holds(hosts: &Hosts) -> Result<()> {
    let (a1, b1) = (hosts.host("a1")?, hosts.host("b1")?);
    for host in [a1, b1] {
        host.run("causeway endpoint add pod --netns pod --create --label app=pod")?;
    }
    let address = b1.run("ip -n pod -4 -brief address show eth0 | grep -o '10[.0-9]*' | head -1")?;
    b1.run("ip netns exec pod python3 -m http.server 8080 >/dev/null 2>&1 &")?;
    // As an earlier version has enabled it.
    a1.run("sed -i /mesh-pki-dir/d /etc/causeway/apiserver.yaml; systemctl restart causeway-apiserver")?;

    let section = PAGE.split("\n## ").find(|section| section.starts_with("On plain hosts")).context("the section")?;
    let mut printed = Vec::new();
    for block in page::blocks(section.split("\n### ").next().unwrap_or_default())? {
        printed.push(hosts.host(&block.hosts[0])?.run(&block.lines)?);
    }
    let accepted = Instant::now();
    wait_until("a pod of alpha reaches one of beta", Duration::from_secs(20), || {
        a1.run(&format!("ip netns exec pod curl --silent --fail --max-time 1 {}:8080", address.trim()))
    })?;
    println!("packets cross {:.1} s after accept", accepted.elapsed().as_secs_f64());

    ensure!(printed.len() == 3, "the page has {} steps", printed.len());
    for (kind, writer, reader) in [("invitation", 0, 1), ("reply", 1, 2)] {
        let line = printed[writer].lines().find(|line| line.starts_with(&format!("Fingerprint of the {kind}: ")));
        ensure!(line.is_some_and(|line| printed[reader].contains(line)), "{kind}: {printed:#?}");
    }
    ensure!(a1.run("stat --format=%a invite")? == "600\n" && b1.run("stat --format=%a reply")? == "600\n");
    a1.fails("grep PRIVATE invite reply")?;
    refused(b1, "causeway clustermesh join invite", "is valid once")?;
    refused(a1, "causeway clustermesh accept reply", "is valid once")?;
    are_connected(hosts)
}

pub(super) fn what_does_not_fit_changes_nothing(hosts: &Hosts) -> Result<()> {
    let (a1, b1) = (hosts.host("a1")?, hosts.host("b1")?);
    let state = || b1.run("cat /etc/causeway/apiserver-users.yaml; ls /etc/causeway/pki/joins");
    let before = state()?;
    a1.run("causeway clustermesh invite --to gamma >/mnt/other; causeway clustermesh invite --to beta >/mnt/invite")?;
    refused(hosts.host("a2")?, "causeway clustermesh invite --to beta", "first host of cluster alpha")?;
    refused(b1, "causeway clustermesh join /mnt/other", "meant for cluster \"gamma\"")?;
    refused(b1, "causeway clustermesh join /mnt/invite --fingerprint 0000", "does not have the fingerprint")?;
    let edited = |script: &str| format!("sed -E '{script}' /mnt/invite | causeway clustermesh join -");
    refused(b1, &edited("s/:12479/:12480/"), "open the port in its firewall")?;
    refused(b1, &edited("s/^token: .*/token: guess/"), "knows no such invitation")?;
    refused(b1, &edited(r"s/10\.[0-9]+\.0\.0.16/10.0.0.0\/8/"), "overlaps the pod range 10.0.0.0/8 of alpha")?;
    b1.run("causeway clustermesh join --dry-run /mnt/invite")?;
    ensure!(state()? == before, "{before}\nis now\n{}", state()?);
    Ok(())
}

/// With certificates that last for 20 s, a mesh that lives longer has renewed them.
pub(super) fn certificates_are_renewed_and_rotated(hosts: &Hosts) -> Result<()> {
    let (a1, a2, b1) = (hosts.host("a1")?, hosts.host("a2")?, hosts.host("b1")?);
    a1.run("causeway clustermesh invite --to beta --valid-for 20s >/mnt/invite")?;
    b1.run("causeway clustermesh join /mnt/invite --valid-for 20s >/mnt/reply")?;
    a1.run("causeway clustermesh accept /mnt/reply")?;
    let shown = |host: &Host| host.run("causeway certificates show /etc/causeway/mesh/*.pki/*/*.crt");
    let first = wait_until("a2 has the short certificate", WITHIN, || {
        shown(a2).and_then(|text| text.contains("within a day").then_some(text).context("it has the former one"))
    })?;

    a1.run("causeway certificates rotate")?;
    wait_until("beta has the new authorities", WITHIN, || a1.run("causeway certificates rotate --finish"))?;
    wait_until("beta trusts the new authority alone", WITHIN, || {
        let text = shown(b1)?;
        ensure!(text.contains("CN=alpha-mesh #2") && text.matches("authority").count() == 1, "{text}");
        Ok(())
    })?;
    wait_until("a2 has a renewed certificate", WITHIN, || {
        ensure!(shown(a2)? != first, "{first}");
        Ok(())
    })?;
    // A new connection shows that the present certificates work.
    hosts.all().iter().try_for_each(|host| {
        wait_until("the other cluster can be read", WITHIN, || host.run("causeway clustermesh troubleshoot")).map(drop)
    })
}

pub(super) fn any_host_ends_the_mesh(hosts: &Hosts) -> Result<()> {
    const USERS: &str = "/etc/causeway/apiserver-users.yaml";
    let (a1, b1) = (hosts.host("a1")?, hosts.host("b1")?);
    are_connected(hosts)?;
    a1.run(&format!("cp {USERS} /mnt/earlier-users"))?;
    refused(hosts.host("a2")?, "causeway clustermesh disconnect bteta", "was not connected")?;
    a_server_fails_while_the_api_server_is_down(hosts)?;
    let said = hosts.host("a2")?.run("causeway clustermesh disconnect beta")?;
    ensure!(said.contains("beta can no longer read alpha") && said.contains("alpha no longer reads beta"), "{said}");
    wait_until("beta's open connection has lost its access", Duration::from_secs(5), || {
        refused(b1, "causeway clustermesh status", "permission denied")
    })?;
    // Regression: after a recovery with an older copy of /etc/causeway, beta read again.
    says(a1, "causeway kvstore get --recursive causeway/v1/alpha/mesh-revoked/", |keys| keys.contains("remote-beta"))?;
    a1.run(&format!(
        "systemctl stop causeway-apiserver; cp /mnt/earlier-users {USERS}; systemctl start causeway-apiserver"
    ))?;
    says(a1, &format!("cat {USERS}"), |users| !users.contains("name: remote-beta"))?;
    let said = b1.run("causeway clustermesh disconnect alpha; causeway clustermesh disable; ls /etc/causeway/pki")?;
    ensure!(
        said.contains("alpha can no longer read beta") && !said.contains("mesh-") && !said.contains("joins"),
        "{said}"
    );
    // Regression: only a running API server recorded a revocation, and `disable` made none.
    b1.run("causeway clustermesh enable; causeway clustermesh access gamma >/dev/null; causeway clustermesh disable")?;
    let revoked = b1.run("causeway kvstore get --recursive causeway/v1/beta/mesh-revoked/")?;
    ensure!(revoked.contains("/remote-alpha") && revoked.contains("/remote-gamma"), "{revoked}");
    let status = a1.run("causeway clustermesh status")?;
    ensure!(status.contains("0/0 remote clusters ready"), "{status}");
    Ok(())
}

/// Regression: a second server revoked in its own empty files, and reported success.
fn a_server_fails_while_the_api_server_is_down(hosts: &Hosts) -> Result<()> {
    let (a1, a2) = (hosts.host("a1")?, hosts.host("a2")?);
    a1.run("causeway token --server | tr ' ' '\\n' | grep -E '^.{65,}$' | head -1 >/mnt/server-token")?;
    a2.run("causeway join 192.168.50.31 $(cat /mnt/server-token) --server")?;
    says(a1, "causeway kvstore get --recursive causeway/v1/alpha/mesh-readers/", |keys| keys.contains("beta"))?;
    // Regression: it ended the mesh without a word.
    refused(a1, "causeway leave", "other clusters read alpha through this host (beta")?;
    let users = "/etc/causeway/apiserver-users.yaml";
    let damaged =
        format!("cp {users} /mnt/users; echo '{{' >{users}; trap 'cp /mnt/users {users}' EXIT; causeway leave");
    refused(a1, &damaged, "their list cannot be read")?;
    a1.run("systemctl stop causeway-apiserver")?;
    let still = "can STILL read alpha, because the API server at https://192.168.50.31:12479 does not confirm";
    refused(a2, "causeway clustermesh access --revoke beta", still)?;
    a1.run("systemctl start causeway-apiserver")?;
    are_connected(hosts)
}

fn are_connected(hosts: &Hosts) -> Result<()> {
    hosts.all().iter().try_for_each(|host| {
        let status = wait_until("it reads the other cluster", WITHIN, || host.run("causeway clustermesh status"))?;
        ensure!(status.contains("1/1 remote clusters ready"), "{}: {status}", host.name);
        Ok(())
    })
}

fn refused(host: &Host, command: &str, why: &str) -> Result<()> {
    let said = host.fails(command)?;
    ensure!(said.contains(why), "{command}: {said}");
    Ok(())
}
