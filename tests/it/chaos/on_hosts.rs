//! `causeway chaos` against two clusters of plain hosts with the package, typed on one of them, which reaches the others by ssh.

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testbed::wait_until;

use crate::hosts::{Host, Hosts, WITHIN};

/// a1 has the store, the operator and the API server of alpha; a2 has only an agent.
const ALPHA: &str = "--host localhost --host root@192.168.50.32";
const BOTH: &str = "--host localhost --host root@192.168.50.32 --host root@192.168.50.33";
/// Prints nothing on a host that a run has left as it was.
const LEFTOVERS: &str =
    "ip netns list; nft list tables | grep chaos || true; pgrep -a -f '^[^ ]*causeway chaos' || true
    find /etc/causeway -name '*chaos*'; causeway endpoint list | grep chaos || true";
const OPERATOR_ANSWERS: &str = "curl --silent --fail --max-time 1 http://127.0.0.1:9234/healthz";
const STORE_ANSWERS: &str = "timeout 1 bash -c 'exec 3<>/dev/tcp/192.168.50.31/2379'";

#[test]
fn faults_overlap_and_end_even_if_the_run_is_killed() {
    on_hosts("chaos on hosts", |hosts| {
        nothing_is_broken_unasked(hosts.host("a1")?)?;
        a_file_is_run_and_reported(hosts)?;
        a_killed_helper_leaves_no_fault(hosts)
    });
}

#[test]
#[ignore = "needs --long: it takes eight minutes"]
fn every_scenario_holds_and_a_fault_of_the_datapath_is_noticed() {
    on_hosts("all chaos on hosts", |hosts| {
        let a1 = hosts.host("a1")?;
        println!(
            "{}",
            a1.run(&format!("causeway chaos run all --for 12s --allow-data-loss --keep-going --yes {BOTH}"))?
        );
        println!("{}", a1.run(&format!("causeway chaos run random --for 1m --seed 1 --yes {BOTH}"))?);
        a_failure_says_how_to_repeat_it(hosts)
    });
}

#[test]
#[ignore = "needs --long: it takes five minutes"]
fn a_run_that_is_disturbed_leaves_no_fault() {
    on_hosts("disturbed chaos on hosts", |hosts| {
        targets_are_killed_during_their_faults(hosts)?;
        a_command_is_stopped_as_it_begins(hosts)?;
        repair_goes_on_without_a_host(hosts)?;
        a_user_without_rights_breaks_nothing(hosts)?;
        a_killed_command_ends_its_faults(hosts)?;
        a_silent_command_is_left(hosts)
    });
}

fn on_hosts(test: &str, run: impl FnOnce(&Hosts) -> Result<()>) {
    let Some(_machine) = crate::lock_machine(test) else { return };
    start().and_then(|hosts| run(&hosts)).unwrap_or_else(|error| panic!("{error:#}"));
}

fn start() -> Result<Hosts> {
    let hosts = Hosts::with_package(&[("a1", 31), ("a2", 32), ("b1", 33)])?;
    let (a1, a2, b1) = (hosts.host("a1")?, hosts.host("a2")?, hosts.host("b1")?);
    a1.run("causeway up --cluster-name alpha | grep '^causeway join' >/mnt/join")?;
    a2.run("sh /mnt/join")?;
    b1.run("causeway up --cluster-name beta")?;
    // A cut must also stop the packets that skip netfilter. `a2` keeps the tunnel's device.
    for host in [a1, b1] {
        host.run("echo 'enable-bpf-encapsulation: true' >>/etc/causeway/agent.yaml; systemctl restart causeway-agent")?;
        wait_until("the agent is back", WITHIN, || host.run("causeway status"))?;
    }
    for (host, other, name) in [(a1, b1, "beta"), (b1, a1, "alpha")] {
        host.run(&format!("causeway clustermesh enable; causeway clustermesh access {name} >/mnt/access"))?;
        other.run("causeway clustermesh connect /mnt/access")?;
    }
    a1.run("mkdir -m 700 .ssh; ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519; cp .ssh/id_ed25519.pub /mnt")?;
    for (host, address) in [(a2, "192.168.50.32"), (b1, "192.168.50.33")] {
        host.run(&format!(
            "mkdir -m 700 .ssh; cp /mnt/id_ed25519.pub .ssh/authorized_keys
             dropbearkey -t ed25519 -f host_key | sed -n 's/^ssh-/{address} ssh-/p' >>/mnt/a1.home/.ssh/known_hosts
             dropbear -s -r /root/host_key -p {address}:22"
        ))?;
    }
    Ok(hosts)
}

fn has(text: &str, parts: &[&str]) -> Result<()> {
    parts
        .iter()
        .try_for_each(|part| text.contains(part).then_some(()).with_context(|| format!("no {part:?} in:\n{text}")))
}

fn nothing_is_left(hosts: &Hosts) -> Result<()> {
    hosts.all().iter().try_for_each(|host| {
        let left = host.run(LEFTOVERS)?;
        ensure!(left.is_empty(), "on {}: {left}", host.name);
        Ok(())
    })
}

fn nothing_is_broken_unasked(a1: &Host) -> Result<()> {
    let refused = |words: &str, parts: &[&str]| has(&a1.fails(&format!("causeway chaos run {words} {ALPHA}"))?, parts);
    refused("store-paused", &["store-paused: pause the whole store for 20s [a1]", "on a1, a2", "give --yes"])?;
    refused("store-wiped --yes", &["needs --allow-data-loss"])?;
    refused("mesh-cut --yes", &["needs a second cluster"])?;
    refused("agent-killed --for 1m --yes", &["--for has no effect"])?;
    refused("agent-killed --allow-data-loss --yes", &["--allow-data-loss has no effect"])?;
    refused("agent-killed --demo-dir . --yes", &["--demo-dir cannot be used with"])?;
    has(&a1.fails(&format!("CAUSEWAY_DEMO_DIR=. causeway chaos run agent-killed {ALPHA}"))?, &["give --yes"])?;
    // litmus-go 408: another target was taken for one that is missing.
    a1.run("echo 'steps: [{kill: agent, node: a9}]' >missing.yaml")?;
    refused("missing.yaml --yes", &["a9"])?;
    // chaos-mesh 1446 and 5085: two faults of one target spoiled each other.
    a1.run("echo 'steps: [{together: [{pause: operator}, {kill: operator}]}]' >twice.yaml")?;
    refused("twice.yaml --yes", &["cannot overlap"])?;
    refused("agent-killed --yes --remote-causeway nowhere", &["on root@192.168.50.32", "nowhere"])?;
    let asked = a1.fails(&format!(
        "echo no | script --quiet --return --command 'causeway chaos run agent-killed {ALPHA}' /dev/null"
    ))?;
    has(&asked, &["Go on?", "nothing was broken"])
}

fn a_file_is_run_and_reported(hosts: &Hosts) -> Result<()> {
    let a1 = hosts.host("a1")?;
    let file = "steps: [{together: [{pause: operator, for: 3s}, {kill: agent, node: a2}, {cut: store, for: 4s}, {cut: link, for: 2s}]}]";
    // Somebody else's process of the same name, as in a pod. It must be neither paused nor counted.
    a1.run(&format!(
        "echo '{file}' >outage.yaml; cp /bin/sh causeway; echo 'while :; do sleep 1; done' >operator
         unshare --net ./causeway operator >/dev/null 2>&1 & echo $! >decoy"
    ))?;
    let said = a1.run(&format!("causeway chaos run outage.yaml --yes {BOTH}"))?;
    println!("{said}");
    let report: Value =
        serde_json::from_str(&a1.run("causeway chaos report --report-dir chaos-report --format json")?)?;
    let scenario = &report["scenarios"][0];
    has(
        &scenario["checks"].to_string(),
        &["threads of the operator stood still", "a new agent runs", "packets dropped", "8 processes"],
    )?;
    let paths = scenario["paths"].as_array().context("there are paths")?;
    for path in paths.iter().filter(|path| path["allowed"] == true) {
        let was_cut = path["name"].to_string().contains("cross cluster");
        ensure!((path["answered"] != path["sent"]) == was_cut && path["lost"] == 0, "{path}");
    }
    ensure!(paths.len() >= 11, "{paths:?}");
    let page = ["cut off the whole store for 4s [a1]", "a2: the agent does not answer", "<rect class=\"expected\""];
    has(&a1.run("cat chaos-report/report.html")?, &page)?;
    has(&a1.run("cat chaos-report/report.xml")?, &[r#"tests="1" failures="0""#, "outage.yaml"])?;
    let table = a1.run("cat chaos-report/report.table")?;
    ensure!(!table.contains("other labels"), "the run's own change is shown as a status: {table}");
    has(&scenario["timeline"].to_string(), &[r#""kind":"change""#])?;
    a1.run("kill $(cat decoy)")?;
    nothing_is_left(hosts)
}

/// Starts a run in the background, and returns once the operator is paused and the store is cut off.
fn start_faults(hosts: &Hosts, pause: &str, cut: &str) -> Result<()> {
    let (a1, a2) = (hosts.host("a1")?, hosts.host("a2")?);
    a1.run(OPERATOR_ANSWERS).and(a2.run(STORE_ANSWERS))?;
    a1.run(&format!(
        "echo 'steps: [{{together: [{{pause: operator, for: {pause}}}, {{cut: store, for: {cut}}}]}}]' >long.yaml
         causeway chaos run long.yaml --yes {ALPHA} >said 2>&1 & echo $! >command"
    ))?;
    wait_until("both faults are there", WITHIN, || {
        a1.fails(OPERATOR_ANSWERS).and(a2.fails(STORE_ANSWERS)).with_context(|| a1.run("cat said").unwrap_or_default())
    })
    .map(drop)
}

fn faults_end(hosts: &Hosts) -> Result<()> {
    let (a1, a2) = (hosts.host("a1")?, hosts.host("a2")?);
    wait_until("both faults are over", WITHIN / 2, || a1.run(OPERATOR_ANSWERS).and(a2.run(STORE_ANSWERS))).map(drop)
}

/// litmus 2359: a fault stayed for ever when its helper was killed.
fn a_killed_helper_leaves_no_fault(hosts: &Hosts) -> Result<()> {
    let a1 = hosts.host("a1")?;
    start_faults(hosts, "10m", "10s")?;
    a1.run("kill -9 $(cat command) $(pgrep -P $(cat command) -x causeway)")?;
    faults_end(hosts)?;
    let removed =
        ["a1: the table causeway_chaos of nftables", "a1: pod causeway-chaos/client-1", "causeway-chaos.json"];
    has(&a1.run(&format!("causeway chaos repair {ALPHA}"))?, &removed)?;
    nothing_is_left(hosts)
}

/// chaos-mesh 320, 1475, 1884, 4530 and 4827: an experiment could not end once its target was gone.
fn targets_are_killed_during_their_faults(hosts: &Hosts) -> Result<()> {
    let a1 = hosts.host("a1")?;
    start_faults(hosts, "15s", "15s")?;
    a1.run("kill -9 $(pgrep -f '^[^ ]*causeway (operator|kvstore serve)')")?;
    let said = wait_until("the run ends", WITHIN * 2, || a1.run("grep -q ^report: said; cat said"))?;
    println!("{said}");
    has(&said, &["FAILED long.yaml"])?;
    faults_end(hosts)?;
    wait_until("nothing is left", WITHIN, || nothing_is_left(hosts))
}

/// chaos-mesh 2449: a fault stayed if its experiment was deleted while it began.
fn a_command_is_stopped_as_it_begins(hosts: &Hosts) -> Result<()> {
    let a1 = hosts.host("a1")?;
    a1.run("echo 'steps: [{together: [{pause: operator, for: 10m}, {cut: store, for: 10m}]}]' >long.yaml")?;
    for seconds in ["0.2", "0.5", "1", "2", "4"] {
        a1.fails(&format!("timeout --foreground {seconds} causeway chaos run long.yaml --yes {ALPHA}"))?;
        faults_end(hosts)?;
        wait_until("nothing is left", WITHIN, || nothing_is_left(hosts)).context(seconds)?;
    }
    Ok(())
}

/// chaos-mesh 4311: nothing could be cleaned up while one node was out of reach.
fn repair_goes_on_without_a_host(hosts: &Hosts) -> Result<()> {
    let a1 = hosts.host("a1")?;
    start_faults(hosts, "10m", "10m")?;
    // It has no server for ssh.
    let away = "root@192.168.50.31";
    has(&a1.fails(&format!("causeway chaos repair --host {away} {ALPHA}"))?, &[away])?;
    faults_end(hosts)?;
    wait_until("nothing is left", WITHIN, || nothing_is_left(hosts))
}

fn a_user_without_rights_breaks_nothing(hosts: &Hosts) -> Result<()> {
    let run = "causeway chaos run operator-killed --yes --host localhost --report-dir /tmp/of-nobody";
    let said = hosts.host("a1")?.fails(&format!("cd /; setpriv --reuid 65534 --regid 65534 --clear-groups {run}"))?;
    has(&said, &["localhost", "root"])?;
    nothing_is_left(hosts)
}

/// litmus-go 239 and chaosd 147: an experiment that was stopped did not undo its fault.
fn a_killed_command_ends_its_faults(hosts: &Hosts) -> Result<()> {
    let a1 = hosts.host("a1")?;
    for end in ["kill -9 $(cat command)", "kill $(cat command)", &format!("causeway chaos repair {ALPHA}")] {
        start_faults(hosts, "10m", "10m")?;
        has(
            &a1.fails(&format!("causeway chaos run agent-killed --yes --report-dir second {ALPHA}"))?,
            &["another run has the node"],
        )?;
        a1.run(end)?;
        faults_end(hosts)
            .and_then(|()| wait_until("nothing is left", WITHIN, || nothing_is_left(hosts)))
            .with_context(|| end.to_owned())?;
    }
    has(&a1.run("cat chaos-report/report.xml")?, &["the run came to its end"])
}

/// For its helpers, that is a command whose machine has lost the network.
fn a_silent_command_is_left(hosts: &Hosts) -> Result<()> {
    start_faults(hosts, "10s", "10s")?;
    hosts.host("a1")?.run("kill -STOP $(cat command)")?;
    faults_end(hosts)?;
    wait_until("the helpers have left", WITHIN * 2, || {
        hosts.all().iter().try_for_each(|host| host.fails("ip netns list | grep chaos").map(drop))
    })?;
    hosts.host("a1")?.run("kill -9 $(cat command)").map(drop)
}

fn a_failure_says_how_to_repeat_it(hosts: &Hosts) -> Result<()> {
    let (a1, a2) = (hosts.host("a1")?, hosts.host("a2")?);
    start_faults(hosts, "12s", "12s")?;
    a2.run("nft 'table inet lossy { chain in { type filter hook input priority 0; udp dport 8472 drop; }; }'; sleep 1; nft delete table inet lossy")?;
    let said = wait_until("the run ends", WITHIN * 2, || a1.run("grep -q ^report: said; cat said"))?;
    has(
        &said,
        &[
            "FAILED long.yaml",
            "allowed packets arrive: client-1 to server-2",
            "to repeat it: causeway chaos run long.yaml --seed=",
        ],
    )?;
    has(&a1.run("cat chaos-report/report.xml")?, &[r#"failures="1""#])?;
    let again = said.lines().find_map(|line| line.strip_prefix("to repeat it: ")).context("it has a command")?;
    a1.run(&format!("{again} --yes")).map(drop)
}
