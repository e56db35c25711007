//! Cilium's `hubble` and `hubble-relay` as judges.

use std::fs;

use anyhow::{Result, ensure};
use regex::Regex;
use serde_json::Value;
use testbed::demo::SETTLE;
use testbed::wait_until;

use super::Scene;
use crate::interop::peer::slow_binary;

/// Each is tried in every form. All match some flows, unless they begin with `!`.
const FILTERS: &str = "--all; --last 3; --first 2 --node-name east-1; --pod demo/client; --from-pod demo/cl --to-pod demo/db; \
    -n demo --to-port 8080; --to-namespace demo --protocol icmp; --not --namespace demo; -A -6; -4 --protocol udp; --label app=db; \
    --from-label 'app in (web, db)' --reply; --to-label reserved:world-ipv4; --not-reply --tcp-flags syn; --tcp-flags fin,ack; \
    --service demo/shop; --to-service demo/empty; --verdict DROPPED; --verdict TRACED --verdict TRANSLATED; \
    --not --verdict FORWARDED; --drop-reason-desc POLICY_DENY; -t drop; -t policy-verdict --print-policy-names; -t l7; \
    -t trace:to-endpoint; -t trace-sock; --protocol dns --print-node-name; --fqdn '*.ok.test'; --to-fqdn www.ok.test --numeric; \
    --ip 10.2.0.0/16; --from-ip 10.1.1.0/24 --not --to-port 8080; --port 22 --port 23; --identity world-ipv4; --cluster west; \
    --from-cluster east --to-cluster west; --node-name west/; --traffic-direction ingress; --snat-ip 192.168.0.0/16; \
    --ip-version v6 --time-format RFC3339Nano; --unencrypted --ip-translation=false; --color always --verdict DROPPED; \
    --allowlist '{\"dns_query\":[\"other\"]}'; --denylist '{\"protocol\":[\"tcp\"]}'; !--http-status 5+; !--workload nobody; \
    !--encrypted; !--to-pod web";
/// Parts of the filters whose flows have an end with a DNS name.
const NAMED_BY_DNS: [&str; 9] = [
    "--all",
    "--pod",
    "--to-port 8080",
    "--to-label",
    "--tcp-flags",
    "policy-verdict",
    "trace:",
    "--fqdn",
    "--snat-ip",
];
const FORMS: [&str; 4] = ["compact", "dict", "json", "table"];
const OTHERS: [&str; 9] = [
    "status",
    "status -o dict",
    "status -o table",
    "list nodes",
    "list nodes -o wide",
    "list namespaces",
    "list namespaces -o wide",
    "list namespaces -o json",
    "observe --print-raw-filters --pod demo/web --not --port 53",
];

pub(super) fn command_prints_the_same(scene: &mut Scene) -> Result<()> {
    let (until, file) = (scene.now()?, scene.file("all.json"));
    std::thread::sleep(SETTLE / 10);
    fs::write(&file, scene.hubble(&format!("observe -o json --until {until}"))?)?;
    let mut lines = Vec::new();
    for filter in FILTERS.split("; ") {
        let (flags, has_flows) = (filter.trim_start_matches('!'), !filter.starts_with('!'));
        // Cilium's default mask leaves out DNS names, which its command prints otherwise.
        let mask =
            if NAMED_BY_DNS.iter().any(|part| flags.contains(part)) { "--use-default-field-masks=false" } else { "" };
        lines.extend(FORMS.map(|form| (format!("observe --until {until} -o {form} {mask} {flags}"), has_flows)));
        lines.push((format!("observe --input-file {} {flags}", file.display()), has_flows));
    }
    lines.push((format!("observe --until {until} -o json --field-mask source.pod_name,l4"), true));
    let socket = scene.socket("east-1")?;
    lines.extend(FORMS.map(|form| (format!("observe agent-events --server {socket} --until {until} -o {form}"), true)));
    lines.extend(OTHERS.map(|line| (line.to_owned(), true)));
    let mut differences = Vec::new();
    for (line, has_flows) in &lines {
        let [ours, theirs] =
            [format!("{} hubble", scene.binary()), stock()].map(|command| printed(scene, &command, line));
        let (ours, theirs) = (ours?, theirs?);
        if ours != theirs || ours.is_empty() == *has_flows {
            let first = ours.iter().zip(&theirs).find(|(ours, theirs)| ours != theirs);
            differences.push(format!("{line}: {} lines, theirs {}; {first:#?}", ours.len(), theirs.len()));
        }
    }
    println!("{} command lines were compared", lines.len());
    ensure!(differences.is_empty(), "{}", differences.join("\n"));
    Ok(())
}

/// Cilium's relay finds all nodes and gives the same flows as ours, to both commands; and it names a lost cluster.
pub(super) fn relay_reads_both_clusters(scene: &mut Scene) -> Result<()> {
    let relay = slow_binary("hubble-relay").display().to_string();
    let _relay = scene.start_relay("east-1", &[&relay, "serve", "--listen-address=127.0.0.1:4246", "--gops=false"])?;
    scene.shows("status --server 127.0.0.1:4246", "Connected Nodes: 4/4")?;
    let line = format!("observe -o json --pod demo/db --until {}", scene.now()?);
    wait_until("both relays give the same flows", SETTLE, || {
        let sorted = |command: &str, port: u16| {
            let mut lines = printed(scene, command, &format!("{line} --server 127.0.0.1:{port}"))?;
            lines.sort();
            anyhow::Ok(lines)
        };
        let ours = format!("{} hubble", scene.binary());
        let flows = sorted(&ours, 4245)?;
        ensure!(["east/east-1", "west/west-1"].iter().all(|node| flows.iter().any(|flow| flow.contains(node))));
        ensure!(sorted(&stock(), 4246)? == flows && sorted(&ours, 4246)? == flows);
        Ok(())
    })?;
    let east = scene.mesh.cluster("east")?;
    fs::write(east.mesh.join("north"), format!("endpoints: [http://{}:1]", east.store_ip))?;
    scene.shows("status --server 127.0.0.1:4246", "  - north/*").map(drop)
}

fn stock() -> String {
    slow_binary("hubble").display().to_string()
}

/// The lines of the standard output. In those about servers, numbers are left out: they grow between two calls.
fn printed(scene: &Scene, command: &str, line: &str) -> Result<Vec<String>> {
    let text = testbed::run(&scene.mesh.node("east-1")?.netns, &["sh", "-c", &format!("TZ=UTC {command} {line}")])?;
    let numbers = Regex::new(r" *[0-9][0-9.,ms]* *")?;
    let text = if line.starts_with("observe") { text.as_str().into() } else { numbers.replace_all(&text, "#") };
    // The columns of these tables are as wide as their numbers.
    let has_numbers = line.starts_with("status -o table") || line.starts_with("list nodes");
    let text = if has_numbers { Regex::new(" {3,}")?.replace_all(&text, "   ") } else { text.as_ref().into() };
    // Cilium's command forgets the end of the line between two agent events.
    let text = text.replace("-  TIMESTAMP", "-\n  TIMESTAMP");
    // Go's protobuf library adds blanks to JSON in some builds, on purpose.
    let plain = |line: &str| match serde_json::from_str::<Value>(line) {
        Ok(_) => line.replace(", ", ","),
        Err(_) => line.to_owned(),
    };
    Ok(text.lines().map(plain).collect())
}
