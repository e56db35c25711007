//! Nearly all of these tests again on older kernels, in virtual machines. `cargo xtask test --long` fetches the kernels.

use crate::machine;
use std::{fs, path::PathBuf};

/// One test at a time, because some wait for packets and an emulated machine is slow. `explained` compares thousands of
/// verdicts with user space's, which is no question of the kernel.
const TESTS: &str = "--skip older:: --skip explained:: --test-threads 1";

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
    for tree in trees {
        // The newest also has many CPUs.
        let cpus = if tree.ends_with("bookworm-backports") { 8 } else { 2 };
        let console = machine::run(&tree, &format!("-accel tcg,thread=multi -smp {cpus}"), &arguments);
        let said = |what: &str| console.lines().find(|line| line.contains(what)).map(str::trim).map(str::to_owned);
        let result = said("test result: ").unwrap_or_default();
        assert!(result.contains("test result: ok"), "{}: {console}", tree.display());
        println!("{}: {result}", said("kernel: ").unwrap_or_default());
    }
}
