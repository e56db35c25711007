//! Runs `causeway preflight` on a host with real faults, in its own network and mount namespaces.

use std::net::UdpSocket;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use netlink::Namespace;
use serde_json::Value;
use testbed::{Binaries, run};

#[test]
fn faults_of_a_machine_are_found_before_the_first_start() {
    let Some(_machine) = crate::lock_machine("preflight") else { return };
    if !["/usr/sbin/nft", "/sbin/nft"].iter().any(|path| std::path::Path::new(path).exists()) {
        println!("SKIP preflight: nft is not installed");
        return;
    }
    let name = format!("cwpf{:04x}", std::process::id() as u16);
    let namespace = Namespace::create(&name).unwrap();
    let result = scenario(&name, &namespace);
    Namespace::delete_if_exists(&name).unwrap();
    result.expect("every fault is found, and its command mends it");
}

fn scenario(netns: &str, namespace: &Namespace) -> Result<()> {
    for words in [
        "link set lo up",
        "link add up0 type veth peer name up1",
        "address add 192.0.2.1/24 dev up0",
        "link set up0 up",
    ] {
        run(netns, &[&["ip"], &words.split(' ').collect::<Vec<_>>()[..]].concat())?;
    }
    let host = Host { netns, folder: tempfile::tempdir()? };
    let found = host.errors("true", &[])?;
    ensure!(found.is_empty(), "a good machine: {found:?}");

    let rules = "table inet guard { chain in { type filter hook input priority 0; udp dport 8472 drop; }; }";
    run(netns, &["nft", rules])?;
    let found = host.errors("true", &[])?;
    ensure!(found.len() == 1 && found[0].0 == "firewall", "{found:?}");
    ensure!(found[0].1.contains("table inet guard, chain in, rule with handle"), "{found:?}");
    run(netns, &["sh", "-c", &found[0].2])?;
    ensure!(host.errors("true", &[])?.is_empty(), "`{}` opens the firewall", found[0].2);

    let held = namespace.enter(|| UdpSocket::bind(("0.0.0.0", 8472)))??;
    let found = host.errors("true", &[])?;
    let holder = format!("(pid {})", std::process::id());
    ensure!(found.len() == 1 && found[0].0 == "ports" && found[0].1.contains(&holder), "{found:?}");
    drop(held);

    run(netns, &["ip", "link", "set", "up0", "mtu", "1280"])?;
    let (_, warnings) = host.run("true", &[])?;
    let mtu = warnings.iter().find(|found| found.0 == "mtu").context("the MTU is too small for IPv6")?;
    run(netns, &["sh", "-c", &mtu.2])?;
    ensure!(!host.run("true", &[])?.1.iter().any(|found| found.0 == "mtu"), "`{}` is enough", mtu.2);

    // Use a separate mount namespace, so that the machine's bpffs stays mounted.
    let hidden = "mount -t tmpfs none /sys/fs/bpf";
    let (_, warnings) = host.run(hidden, &[])?;
    let mounts = warnings.iter().find(|found| found.0 == "mounts").context("no bpffs is mounted")?;
    let mended = host.run(&format!("{hidden}; {}", mounts.2), &[])?.1;
    ensure!(!mended.iter().any(|found| found.0 == "mounts"), "`{}` mounts it", mounts.2);
    let found = host.errors(&format!("{hidden}; touch /sys/fs/bpf/x"), &[])?;
    ensure!(found.len() == 1 && found[0].0 == "kernel" && found[0].1.contains("bpffs"), "{found:?}");

    let found = host.errors("true", &["--kvstore-opt=etcd.address=http://192.0.2.1:1"])?;
    ensure!(found.len() == 1 && found[0].0 == "store" && found[0].1.contains("refused"), "{found:?}");
    Ok(())
}

/// Subject, message and suggested command.
type Found = (String, String, String);

struct Host<'a> {
    netns: &'a str,
    folder: tempfile::TempDir,
}

impl Host<'_> {
    fn errors(&self, before: &str, options: &[&str]) -> Result<Vec<Found>> {
        Ok(self.run(before, options)?.0)
    }

    /// Returns errors and warnings. The shell commands in `before` run first, in the same mount namespace.
    fn run(&self, before: &str, options: &[&str]) -> Result<(Vec<Found>, Vec<Found>)> {
        let (binary, at) = (Binaries::beside_us()?.causeway, self.folder.path().display());
        let script = format!("{before}\nexec nsenter --net=/run/netns/{} -- \"$@\"", self.netns);
        let output = Command::new("unshare")
            .args(["--mount", "--propagation=private", "sh", "-ec", &script, "sh"])
            .arg(binary)
            .args(["preflight", "-o", "json", "--ipv4-node=192.0.2.1", "--bpf-root=/sys/fs/bpf/causeway-preflight"])
            .args([
                format!("--state-dir={at}/state"),
                format!("--lib-dir={at}/lib"),
                format!("--socket-path={at}/sock"),
            ])
            .args(options)
            .output()?;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        let findings: Vec<Value> = serde_json::from_str(&text)
            .with_context(|| format!("{text}{}", String::from_utf8_lossy(&output.stderr)))?;
        let of = |level: &str| {
            let part = |found: &Value, key: &str| found[key].as_str().unwrap_or_default().to_owned();
            let found = findings.iter().filter(|found| found["level"] == level);
            found.map(|found| (part(found, "about"), part(found, "message"), part(found, "fix"))).collect::<Vec<_>>()
        };
        let (errors, warnings) = (of("error"), of("warning"));
        ensure!(output.status.success() == errors.is_empty(), "exit {:?} with {errors:?}", output.status.code());
        Ok((errors, warnings))
    }
}
