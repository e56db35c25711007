//! Nearly all of these tests again on older kernels, in virtual machines. `cargo xtask test --long` fetches the kernels.

use crate::machine;
use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

/// One test at a time, because some wait for packets and an emulated machine is slow. `explained` compares thousands of
/// verdicts with user space's, which is no question of the kernel.
const TESTS: &str = "--skip older:: --skip explained:: --test-threads 1";
/// An old model, because loading the programs takes about twice as long on `max`, and nearly every test loads them.
const PROCESSOR: &str = "-cpu Westmere,-cx16 -accel tcg,thread=multi";

/// `CAUSEWAY_TEST_GUEST_FILTER` chooses among the tests.
#[test]
#[ignore = "needs --long: it boots them in an emulator"]
fn the_datapath_works_on_older_kernels() {
    let kernels = std::env::var_os("CAUSEWAY_TEST_KERNELS").expect("`cargo xtask test --long` fetches the kernels");
    let mut trees: Vec<PathBuf> = fs::read_dir(&kernels).unwrap().map(|entry| entry.unwrap().path()).collect();
    trees.retain(|tree| tree.join("boot").exists());
    trees.sort();
    assert!(!trees.is_empty(), "no kernel lies below {}", kernels.display());
    let arguments = format!("{TESTS} {}", std::env::var("CAUSEWAY_TEST_GUEST_FILTER").unwrap_or_default());
    let listed =
        Command::new(std::env::current_exe().unwrap()).arg("--list").args(arguments.split_whitespace()).output();
    let chosen =
        String::from_utf8_lossy(&listed.unwrap().stdout).lines().filter(|line| line.ends_with(": test")).count();
    // Each guest keeps about one core busy. All run to their end, so that one run shows every failure.
    std::thread::scope(|scope| {
        for tree in &trees {
            scope.spawn(|| passes_on(tree, &arguments, chosen));
        }
    });
}

fn passes_on(tree: &Path, arguments: &str, chosen: usize) {
    // The newest also has many CPUs.
    let cpus = if tree.ends_with("bookworm-backports") { 8 } else { 2 };
    let console = machine::run(tree, &format!("{PROCESSOR} -smp {cpus}"), arguments);
    let said = |what: &str| console.lines().find(|line| line.contains(what)).map(str::trim).map(str::to_owned);
    let result = said("test result: ").unwrap_or_default();
    assert!(have_all_passed(&result, chosen), "{}: not all of {chosen} tests passed: {console}", tree.display());
    println!("{}: {result}", said("kernel: ").unwrap_or_default());
}

/// A guest that runs no test says "ok" too.
fn have_all_passed(result: &str, chosen: usize) -> bool {
    chosen > 0 && result.contains(&format!("test result: ok. {chosen} passed;"))
}

#[test]
fn a_guest_that_runs_no_test_or_only_some_has_not_passed() {
    let result = |passed: usize| format!("test result: ok. {passed} passed; 0 failed; 0 ignored");
    assert!(have_all_passed(&result(7), 7));
    assert!(!have_all_passed(&result(0), 0) && !have_all_passed(&result(0), 7) && !have_all_passed(&result(6), 7));
}
