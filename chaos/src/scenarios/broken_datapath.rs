//! Breaks the datapath itself, so that every check has something to find: one that still passes is broken.

use std::time::Duration;

use anyhow::{Result, ensure};

use crate::checks::Check;
use crate::run::Run;
use crate::{consistency, map_faults};

/// How long each thing stays broken.
const BROKEN: Duration = Duration::from_millis(300);

/// Removes and changes map rows and breaks a connection; every check must fail.
pub(crate) fn every_check_fails(run: &mut Run) -> Result<()> {
    let before = run.maps()?;
    let untried = run.fault_was_real();

    // Who an address is goes: the kernel differs from the stores, and from before.
    let (node, echo) = (run.node("east-2")?, run.demo.pod("echo-b")?.ipv4);
    run.inject(format!("{echo} is removed from the ipcache of {}", node.name));
    let look = |run: &Run| {
        let row = map_faults::remove_ipcache_entry(&node.bpf_root, echo)?;
        let found = (consistency::check(&run.demo), run.maps_are_as(&before));
        row.put_back().map(|()| found)
    };
    let (differs, changed) = match look(run)? {
        // The agent repairs its maps every five minutes, and may just have done so.
        (Ok(_), _) | (_, Ok(_)) => look(run)?,
        found => found,
    };

    // Where it lives goes: allowed packets are lost.
    run.inject(format!("{echo} is removed from the endpoints of {}", node.name));
    let row = map_faults::remove_endpoint(&node.bpf_root, echo)?;
    let emptied = map_faults::empty_flow_cache(&node.bpf_root);
    std::thread::sleep(BROKEN);
    row.put_back().and(emptied)?;

    // A pod sends under another's identity: forbidden packets are delivered.
    let (node, intruder) = (run.node("east-1")?, run.demo.pod("intruder-a")?.ipv4);
    let client = run.demo.identity_in_etcd("client-a", false)?;
    run.inject("intruder-a sends as client-a");
    let own = map_faults::set_identity(&node.bpf_root, intruder, client)?;
    std::thread::sleep(BROKEN);
    map_faults::set_identity(&node.bpf_root, intruder, own)?;
    map_faults::empty_flow_cache(&node.bpf_root)?;

    // A connection is broken off.
    run.inject("a server resets its connection");
    run.probes.break_a_stream()?;
    std::thread::sleep(BROKEN);

    let records = run.probes.stop(|_| true)?;
    run.traffic.logs.extend(records);
    let mut checks = run.traffic.checks();
    checks.retain(|check| check.name != "probes ran");
    checks.push(untried);
    checks.push(Check::new("eBPF maps match the stores again", differs.map_err(|error| format!("{error:#}"))));
    checks.push(Check::new("every map is as before", changed.map_err(|error| format!("{error:#}"))));
    let blind: Vec<_> = checks.iter().filter(|check| check.passed).collect();
    ensure!(blind.is_empty(), "checks that noticed nothing: {blind:?}");
    for check in checks {
        run.passed(&format!("fails on a broken system: {}", check.name), check.detail);
    }
    run.repaired("the maps are restored");
    Ok(())
}
