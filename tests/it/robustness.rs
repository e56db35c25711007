//! etcd's robustness suite judges three members: all that its clients saw must be linearizable, and no watch may lack an event.

use std::process::Command;

use testbed::Binaries;

use crate::interop::peer;

const MIXES: [&str; 5] = ["lease", "kubernetes", "put", "delete", "kubernetes-delete"];
const FAULTS: [&str; 5] = ["kill", "partition", "pause", "disk", "replace"];

/// The exit codes of the suite.
const PASSED: i32 = 0;
const FAILED: i32 = 1;

#[test]
fn each_mix_passes_under_one_fault() {
    MIXES.into_iter().zip(FAULTS).for_each(|(mix, fault)| expect(PASSED, 31_100, mix, fault, &["-rounds=1"]));
}

#[test]
fn a_member_that_forgets_writes_is_caught() {
    expect(FAILED, 31_200, "put", "amnesia", &["-rounds=1", "-members=1"]);
}

#[test]
#[ignore = "needs --long: 200 runs take an hour"]
fn every_mix_passes_under_every_fault() {
    for _ in 0..8 {
        for (mix, fault) in MIXES.into_iter().flat_map(|mix| FAULTS.map(|fault| (mix, fault))) {
            expect(PASSED, 31_300, mix, fault, &["-rounds=2"]);
        }
    }
}

/// Members keep their ports while they are down, so these lie between those that `portpicker` and the kernel hand out.
fn expect(code: i32, port: u16, mix: &str, fault: &str, flags: &[&str]) {
    let _shared = crate::share_machine();
    let Some(suite) = peer::binary("robustness", "robustness") else { return };
    if fault == "disk" && !nix::unistd::geteuid().is_root() {
        println!("SKIP robustness, {fault}: only root may trace a member");
        return;
    }
    let mut command = Command::new(suite);
    command.arg("-causeway").arg(Binaries::beside_us().expect("the tests lie beside the binaries").causeway);
    command.args(["-port", &port.to_string(), "-traffic", mix, "-fault", fault]).args(flags);
    let output = command.output().expect("the suite starts");
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    println!("{printed}");
    assert_eq!(output.status.code(), Some(code), "{command:?}");
}
