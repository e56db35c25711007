//! Tests the Debian package as its users do: installed by dpkg on separate hosts, used as described in
//! `docs/install.md`, upgraded, removed and purged.

pub(crate) mod page;

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use testbed::flow::Flow;
use testbed::{Pod, PodSpec, wait_until};

use crate::hosts::{Host, Hosts, WITHIN, package};

const PAGE: &str = include_str!("../../docs/install.md");

/// The hosts of the page, with the last part of each address.
const HOSTS: [(&str, u8); 3] = [("a1", 31), ("a2", 32), ("b1", 33)];

#[test]
fn the_install_page_holds_and_so_do_upgrade_and_removal() {
    let Some(_machine) = crate::lock_machine("installed") else { return };
    whole().unwrap_or_else(|error| panic!("{error:#}"));
}

fn whole() -> Result<()> {
    let hosts = Hosts::start(&HOSTS)?;
    let (first, second) = (package("0.1.0", hosts.folder())?, package("0.1.1", hosts.folder())?);
    for host in hosts.all() {
        host.run(&format!("cp /mnt/{first} ."))?;
    }
    follow_the_page(&hosts, PAGE).context("docs/install.md does not do what it says")?;
    let complaints = hosts.host("a1")?.run("systemd-analyze verify /usr/lib/systemd/system/causeway-*.service")?;
    ensure!(complaints.is_empty(), "systemd finds fault with the units:\n{complaints}");
    upgrade(&hosts, &second).context("upgrade")?;
    remove(hosts.host("a1")?).context("remove")
}

/// Runs every code block of the page, and compares the output with the one shown there.
pub(crate) fn follow_the_page(hosts: &Hosts, text: &str) -> Result<()> {
    let mut token: Option<String> = None;
    for mut block in page::blocks(text)? {
        if let Some(token) = &token {
            block.lines = block.lines.replace("TOKEN", token);
        }
        for name in &block.hosts {
            let began = Instant::now();
            let host = hosts.host(name)?;
            let look = || {
                let printed = host.run(&block.lines)?;
                ensure!(
                    block.output.is_empty() || page::is_as_shown(&block.output, &printed),
                    "on {name}:\n{}\nprints:\n{printed}\nand not:\n{}",
                    block.lines,
                    block.output
                );
                Ok(printed)
            };
            // The page's reader needs longer than this test to type the next line, so repeat queries until changes have
            // taken effect.
            let printed = if block.is_question() { wait_until("the page's answer", WITHIN, look) } else { look() }?;
            let first = block.lines.lines().next().unwrap_or_default();
            println!("{name}: {first} ({:.1} s)\n{printed}", began.elapsed().as_secs_f64());
            let join = printed.lines().find_map(|line| line.trim().strip_prefix("causeway join "));
            token = token.or_else(|| join?.split_whitespace().nth(1).map(str::to_owned));
        }
    }
    Ok(())
}

/// Upgrades the package on one host after the other while pods send traffic. Every process must be restarted, without
/// losing a datagram.
fn upgrade(hosts: &Hosts, package: &str) -> Result<()> {
    let (from, to) = (pod(hosts.host("a1")?)?, pod(hosts.host("a2")?)?);
    let flow = Flow::start("upgrade", &from, &to, false, 9000, 200)?;
    wait_until("datagrams flow", WITHIN, || {
        ensure!(flow.sent() > 200, "{} were sent", flow.sent());
        Ok(())
    })?;
    for host in ["a1", "a2"] {
        let host = hosts.host(host)?;
        host.run(&format!("dpkg --install /mnt/{package}"))?;
        // The kernel marks running programs whose file was replaced.
        let old = host.run("ls -l /proc/[0-9]*/exe 2>/dev/null | grep 'causeway (deleted)' || true")?;
        ensure!(old.is_empty(), "{} still runs the old version:\n{old}", host.name);
        wait_until(&format!("the new agent of {} is ready", host.name), WITHIN, || {
            host.run("causeway status --brief")
        })?;
    }
    let report = flow.stop()?;
    report.check_sent()?;
    ensure!(report.lost() == 0, "{} of {} datagrams were lost", report.lost(), report.sent.len());
    println!("upgrade: 0 of {} datagrams lost, longest gap {} ms", report.sent.len(), report.longest_gap().as_millis());
    Ok(())
}

/// Creates a pod without policy rules, with the commands of the page.
fn pod(host: &Host) -> Result<Pod> {
    let printed = host.run(
        "ip netns add probe
         causeway endpoint add probe --netns /run/netns/probe --label app=probe >/dev/null
         ip netns exec probe ip -4 -oneline address show dev eth0",
    )?;
    let address =
        printed.split_whitespace().find_map(|word| word.split_once('/')?.0.parse::<std::net::Ipv4Addr>().ok());
    let described = serde_json::json!({
        "spec": PodSpec::new("default", "probe", "probe"),
        "netns": host.path("/run/netns/probe"),
        "node": host.name,
        "ipv4": address.with_context(|| format!("the pod has no address:\n{printed}"))?,
        "ipv6": "::",
    });
    Ok(serde_json::from_value(described)?)
}

/// Lists Causeway's traces on a host, except data and configuration.
const TRACES: &str = "
    ls -d /sys/fs/bpf/causeway /run/causeway 2>/dev/null || true
    { ip -oneline link; ip route; } | grep -E 'causeway|lxc' || true
    ls /etc/cni/net.d/*.conflist 2>/dev/null | grep causeway || true
    pgrep --list-name --exact causeway || true";

/// Lists the data and the configuration.
const DATA: &str = "ls -d /var/lib/causeway* /etc/causeway /etc/systemd/system/*.wants/causeway-* 2>/dev/null || true";

/// Where 0.2.0 finds the applied objects.
const FOR_0_2: &str = "/etc/causeway/manifests/zzz-applied-for-0.2.0.json";

fn remove(host: &Host) -> Result<()> {
    let before = host.run(TRACES)?;
    for trace in ["/sys/fs/bpf/causeway", "causeway_vxlan", "lxc", "05-causeway.conflist"] {
        ensure!(before.contains(trace), "the test looks for {trace:?} in vain:\n{before}");
    }
    let data = host.run(DATA)?;
    host.run("echo '{apiVersion: v1, kind: Namespace, metadata: {name: applied}}' | causeway apply -f -")?;
    wait_until("the agent has a copy", WITHIN, || host.run(r#"grep '"applied"' /var/lib/causeway/applied.json"#))?;
    let said = host.run("dpkg --remove causeway")?;
    ensure!(said.contains(&format!("0.3.0, remove {FOR_0_2}")), "0.3.0 would miss deletes, unannounced:\n{said}");
    ensure!(said.contains("0.2.0 may not start") && said.contains("enable-hubble"), "{said}");
    ensure!(!said.contains("store.yaml"), "{said}");
    host.run(r#"grep -R '"applied"' /etc/causeway/manifests"#).context("0.2.0 would lack the applied objects")?;
    let left = host.run(TRACES)?;
    ensure!(left.is_empty(), "removal leaves:\n{left}");
    ensure!(host.run(DATA)? == data, "removal takes data away: there was\n{data}");
    host.run("test -e /var/lib/causeway-store/wal -a -e /etc/causeway/pki/ca.key")?;

    // After another installation, the host must be back in its cluster.
    host.run("dpkg --install causeway_0.1.0_amd64.deb")?;
    wait_until("the cluster is back", WITHIN, || host.run("causeway status --brief"))?;
    let said = host.run(&format!("/var/lib/dpkg/info/causeway.prerm upgrade 0.3.0; test ! -L {FOR_0_2}"))?;
    ensure!(said.contains("from 0.3.0 to 0.2.0"), "{said}");
    host.run("echo 'backup-dir: /var/backups' >>/etc/causeway/store.yaml")?;
    let said = host.run("/var/lib/dpkg/info/causeway.prerm upgrade 0.1.0")?;
    ensure!(said.contains("does not start with /etc/causeway/store.yaml"), "{said}");

    // The power may fail between `preinst` and `postinst`.
    host.run(
        "rm /var/lib/causeway/defaults-of; /var/lib/dpkg/info/causeway.preinst upgrade 0.1.0
         grep 0.2.0 /var/lib/causeway/defaults-of",
    )?;

    // This package has the version of 0.2.0, which remembered no defaults.
    host.run(
        "dpkg --remove causeway; cp -a /var/lib/causeway /srv/state; rm /srv/state/defaults-of
         echo 'lib-dir: /srv/state' >>/etc/causeway/agent.yaml; dpkg --install causeway_0.1.0_amd64.deb
         grep 0.2.0 /srv/state/defaults-of",
    )?;
    host.run("dpkg --purge causeway")?;
    let left = host.run(&[TRACES, DATA, "ls /etc/cni/net.d 2>/dev/null | grep causeway || true"].join("\n"))?;
    ensure!(left.is_empty(), "a purge leaves:\n{left}");
    Ok(())
}
