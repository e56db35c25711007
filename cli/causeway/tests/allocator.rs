//! The allocator's settings are in the binary, whoever builds it.

use std::process::Command;

/// Built outside the checkout, `causeway` held freed memory for ten seconds: the settings were an environment variable of
/// our builds.
#[test]
fn freed_memory_goes_back_after_half_a_second() {
    let said = Command::new(env!("CARGO_BIN_EXE_causeway"))
        .arg("--version")
        .env("_RJEM_MALLOC_CONF", "confirm_conf:true")
        .output()
        .unwrap();
    let said = String::from_utf8(said.stderr).unwrap();
    assert!(said.contains("Set conf value: dirty_decay_ms:500"), "{said}");
}
