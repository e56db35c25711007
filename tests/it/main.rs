//! Tests the whole system as users run it: with real etcd, real eBPF programs, and real packets between network
//! namespaces.

mod bad_inputs;
mod bootstrap;
mod capture;
mod certificates;
mod chaos;
mod chart;
mod child;
mod cidr_policy;
mod clsact;
mod cni_gc;
mod commands;
mod diagnostics;
mod documented_commands;
mod exposure;
mod failing_checks;
mod from_source;
mod host_changes;
mod hostile;
mod hosts;
mod hubble;
mod input;
mod installed;
mod interop;
mod kubernetes;
mod kubernetes_api;
mod kvstore;
mod kvstoremesh;
mod large_inputs;
mod leftovers;
mod line_breaks;
mod manifests;
mod mesh;
mod mesh_diagnostics;
mod metrics_page;
mod migrate;
mod node_health;
mod node_objects;
mod own_addresses;
mod plain_host;
mod plain_hosts;
mod pools;
mod power_cut;
mod preflight;
mod reconnects;
mod released;
mod removed_node;
mod restart;
mod robustness;
mod scaled_clock;
mod secrets;
mod servers;
mod service_addresses;
mod service_import;
mod steps;
mod store_switch;
mod traffic;
mod troubleshoot;
mod two_clusters;
mod upgrade;

use std::path::{Path, PathBuf};
use std::sync::{PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use testbed::demo::Demo;
use testbed::{Binaries, Mesh, Plan, StoreKind};

/// A process has one mesh at a time, because their names would clash. `cargo xtask test` gives each test a process and
/// a sandbox of its own, so that meshes run side by side.
static MACHINE: RwLock<()> = RwLock::new(());

/// Locks the machine for a test that starts a mesh. Without root, or in a quick run, prints SKIP and returns `None`.
fn lock_machine(test: &str) -> Option<RwLockWriteGuard<'static, ()>> {
    let root = nix::unistd::geteuid().is_root();
    let quick = std::env::var("CAUSEWAY_TEST_QUICK").is_ok_and(|value| value == "1");
    if !root || quick {
        println!(
            "SKIP {test}: it makes namespaces and loads eBPF programs, which needs root, and takes longer than --quick allows"
        );
        return None;
    }
    // Ignore a poisoned lock: a failed test has removed its mesh.
    Some(MACHINE.write().unwrap_or_else(PoisonError::into_inner))
}

/// Whether tests run in full. The line above each call says what that adds, and `cargo xtask test --long --list` prints it.
fn is_long() -> bool {
    std::env::var_os("CAUSEWAY_TEST_LONG").is_some()
}

/// Shares the machine with other tests that start no mesh.
fn share_machine() -> RwLockReadGuard<'static, ()> {
    MACHINE.read().unwrap_or_else(PoisonError::into_inner)
}

/// Runs an asynchronous test that starts no mesh.
fn without_mesh<T>(test: impl Future<Output = T>) -> T {
    let _shared = share_machine();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime for the test");
    runtime.block_on(test)
}

/// Starts the demo's mesh with its pods. Files are written below `folder`.
fn demo(folder: &Path) -> anyhow::Result<Demo> {
    demo_on(store(), folder)
}

/// Like [`demo`], with stores of this kind.
fn demo_on(store: StoreKind, folder: &Path) -> anyhow::Result<Demo> {
    demo_of(Plan { store, ..plan(folder, 2) }, folder)
}

/// Like [`demo`], with this plan.
fn demo_of(plan: Plan, folder: &Path) -> anyhow::Result<Demo> {
    Demo::start(plan, Binaries::beside_us()?, &ledger(folder), |line| println!("{line}"))
}

/// The kind of store selected by `cargo xtask test --store`.
fn store() -> StoreKind {
    std::env::var("CAUSEWAY_TEST_STORE")
        .map_or_else(|_| StoreKind::default(), |kind| kind.parse().expect("--store was checked"))
}

/// Returns a plan for a mesh with this many clusters. Tests can change it before they start the mesh.
fn plan(folder: &Path, clusters: u32) -> Plan {
    let run_id = format!("{:04x}", std::process::id() as u16);
    let store_members =
        std::env::var("CAUSEWAY_TEST_STORE_MEMBERS").map_or(1, |count| count.parse().expect("it was checked"));
    Plan { store: store(), store_members, ..Plan::new(&run_id, folder, clusters) }
}

/// Starts a mesh without the demo's pods.
fn mesh(plan: Plan) -> anyhow::Result<Mesh> {
    // Beside the mesh's folder, because that is deleted together with the mesh.
    let ledger = ledger(plan.dir.parent().unwrap_or(&plan.dir));
    Mesh::start(plan, Binaries::beside_us()?, &ledger, |line| println!("{line}"))
}

/// Steps on a mesh without pods. `change` adjusts the plan of so many clusters.
fn on_mesh<'a>(folder: &'a Path, clusters: u32, change: impl Fn(&mut Plan) + 'a) -> steps::Steps<'a, Mesh> {
    steps::Steps::on(move || {
        let mut plan = plan(folder, clusters);
        change(&mut plan);
        mesh(plan)
    })
}

fn ledger(folder: &Path) -> PathBuf {
    folder.join("ledger.json")
}
