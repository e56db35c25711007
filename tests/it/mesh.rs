//! Runs all proofs of the demo on one mesh, and tests manual operations on it.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use testbed::demo::proofs::PROOFS;
use testbed::demo::{Demo, SETTLE, dump};
use testbed::{StoreKind, wait_until};

/// How long the idle mesh is measured.
const IDLE: Duration = Duration::from_secs(3);

#[test]
fn every_proof_of_the_demo_holds() {
    let Some(_machine) = crate::lock_machine("mesh") else { return };
    let folder = tempfile::tempdir().unwrap();
    let plan = testbed::Plan { hubble: true, ..crate::plan(folder.path(), 2) };
    let mut demo = crate::demo_of(plan, folder.path()).expect("the mesh comes up");
    for proof in &PROOFS {
        match (proof.prove)(&mut demo) {
            Ok(observed) => println!("{}: {observed}", proof.promise),
            Err(error) => panic!("{}: {error:#}", proof.promise),
        }
    }
    removed_cluster_is_drained_at_once_and_comes_back(&demo).expect("the mesh follows its client files");
    crate::commands::every_list_prints(&demo).expect("the commands print");
    nothing_is_done_when_nothing_happens(&demo).expect("an idle mesh is idle");
    crate::service_import::an_exported_service_is_reached_through_its_import(&mut demo)
        .expect("clusters offer services");
}

/// Runs the proofs about two clusters and about a store outage, on the kind of store that the other tests do not use.
#[test]
fn the_story_and_the_outage_hold_on_the_other_store() {
    let Some(_machine) = crate::lock_machine("mesh on the other store") else { return };
    let other = match crate::store() {
        StoreKind::Embedded => StoreKind::Etcd,
        StoreKind::Etcd => StoreKind::Embedded,
    };
    let folder = tempfile::tempdir().unwrap();
    let mut demo = crate::demo_on(other, folder.path()).expect("the mesh comes up");
    for proof in PROOFS.iter().filter(|proof| proof.store) {
        match (proof.prove)(&mut demo) {
            Ok(observed) => println!("on {other}: {}: {observed}", proof.promise),
            Err(error) => panic!("on {other}: {}: {error:#}", proof.promise),
        }
    }
}

/// Regression: agents and operators read their manifests in an endless loop, because each read caused a file event.
/// This took a fifth of a core per process.
fn nothing_is_done_when_nothing_happens(demo: &Demo) -> Result<()> {
    let processes: Vec<_> = demo.mesh.agents.iter().chain(&demo.mesh.operators).collect();
    let ticks = || processes.iter().map(|(_, process)| process.cpu_ticks()).collect::<Result<Vec<u64>>>();
    let before = ticks()?;
    std::thread::sleep(IDLE);
    for (((name, _), before), after) in processes.iter().zip(before).zip(ticks()?) {
        // The kernel counts CPU time in hundredths of a second.
        let share = (after - before) as f64 / 100.0 / IDLE.as_secs_f64();
        ensure!(share < 0.08, "{name} takes {:.0} % of a core with nothing to do", share * 100.0);
    }
    Ok(())
}

/// When the user removes a client file, the cluster's rows must be deleted immediately, because this is not an outage.
fn removed_cluster_is_drained_at_once_and_comes_back(demo: &Demo) -> Result<()> {
    let node = demo.node_of("client-a")?;
    let west = demo.pod("echo-w")?.ipv4.to_string();
    let known =
        || Ok::<_, anyhow::Error>(dump::rows(&demo.mesh, node, "ipcache")?.iter().any(|row| row.starts_with(&west)));
    ensure!(known()?, "control: the kernel knows the pod of west");
    demo.mesh.disconnect("east", "west")?;
    wait_until("the rows of west are gone", SETTLE, || {
        ensure!(!known()?, "the kernel still knows {west}");
        Ok(())
    })?;
    demo.expect("client-a", "echo-b", false, true).context("the own cluster is untouched")?;
    demo.mesh.connect("east", "west")?;
    wait_until("the rows of west are back", SETTLE, || {
        ensure!(known()?, "the kernel does not know {west}");
        Ok(())
    })?;
    demo.expect("client-a", "echo-w", false, true)
}
