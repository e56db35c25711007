//! Nearly all of these tests again on older kernels, in virtual machines whose first process runs this very binary.
//!
//! `cargo xtask test --long` fetches the kernels. The processor is emulated, which takes minutes: where this machine is a
//! virtual one itself, KVM may be there and a kernel hang in it.

mod initramfs;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

/// How long a kernel may take, in seconds: emulated on a busy machine.
const TIMEOUT: &str = "2400";
/// Memory of a machine, in MiB: on kernels before 5.14 conntrack's maps are allocated whole, and the tests are in memory too.
const MEMORY: &str = "2048";

#[test]
#[ignore = "needs --long: it boots them in an emulator"]
fn the_datapath_works_on_older_kernels() {
    let kernels = std::env::var_os("CAUSEWAY_TEST_KERNELS").expect("`cargo xtask test --long` fetches the kernels");
    let mut trees: Vec<PathBuf> = fs::read_dir(&kernels).unwrap().map(|entry| entry.unwrap().path()).collect();
    trees.retain(|tree| tree.join("boot").exists());
    trees.sort();
    assert!(!trees.is_empty(), "no kernel lies below {}", kernels.display());
    for tree in trees {
        // The newest also has many CPUs.
        let console = boot(&tree, if tree.ends_with("trixie") { "8" } else { "2" });
        let said = |what: &str| console.lines().find(|line| line.contains(what)).map(str::trim).map(str::to_owned);
        let result = said("test result: ").unwrap_or_default();
        assert!(result.contains("test result: ok"), "{}: {console}", tree.display());
        println!("{}: {result}", said("kernel: ").unwrap_or_default());
    }
}

/// Runs the tests on a kernel; what the machine's console said.
fn boot(tree: &Path, cpus: &str) -> String {
    let image = fs::read_dir(tree.join("boot")).unwrap().map(|entry| entry.unwrap().path());
    let image = image.into_iter().find(|path| path.to_string_lossy().contains("vmlinuz-")).unwrap();
    let archive = std::env::temp_dir().join(format!("causeway-{}.cpio", std::process::id()));
    fs::write(&archive, initramfs::build(tree)).unwrap();
    let output = Command::new("timeout")
        .args([TIMEOUT, "qemu-system-x86_64", "-accel", "tcg,thread=multi", "-cpu", "max", "-smp", cpus])
        .args(["-m", MEMORY, "-nographic", "-no-reboot", "-append", "console=ttyS0 quiet panic=-1 mitigations=off"])
        .arg("-kernel")
        .arg(image)
        .arg("-initrd")
        .arg(&archive)
        .stdin(std::process::Stdio::null())
        .output();
    fs::remove_file(&archive).unwrap();
    String::from_utf8_lossy(&output.unwrap().stdout).into_owned()
}
