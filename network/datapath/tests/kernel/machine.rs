//! A virtual machine whose first process runs this very binary.
//!
//! The processor is emulated, which takes minutes: where this machine is a virtual one itself, KVM may be there and a kernel hang
//! in it.

#[path = "machine/initramfs.rs"]
mod initramfs;

use std::{
    fs,
    path::Path,
    process::{Command, Stdio},
};

/// In seconds, on a busy host.
const TIMEOUT: &str = "2400";
/// In MiB. On kernels before 5.14 conntrack's maps are allocated whole, and the binary is in memory too.
const MEMORY: &str = "2048";
/// A kernel that hangs prints its stack and ends.
const COMMAND_LINE: &str = "console=ttyS0 loglevel=5 panic=-1 softlockup_panic=1 watchdog_thresh=60 mitigations=off";

/// Boots the kernel that is unpacked in `tree`, with QEMU's options for the `processor`. Returns what the console said.
pub(crate) fn run(tree: &Path, processor: &str, arguments: &str) -> String {
    let mut files = fs::read_dir(tree.join("boot")).unwrap().map(|entry| entry.unwrap().path());
    let image = files.find(|path| path.to_string_lossy().contains("vmlinuz-")).unwrap();
    let archive = std::env::temp_dir().join(format!("causeway-{}.cpio", std::process::id()));
    fs::write(&archive, initramfs::build(tree, arguments)).unwrap();
    let output = Command::new("timeout")
        // QEMU 7.2 corrupts the flags in cmpxchg16b, which Linux 6.12 uses for every allocation.
        .args([TIMEOUT, "qemu-system-x86_64", "-cpu", "max,-cx16"])
        .args(processor.split(' '))
        .args(["-m", MEMORY, "-nographic", "-no-reboot", "-append", COMMAND_LINE])
        .arg("-kernel")
        .arg(image)
        .arg("-initrd")
        .arg(&archive)
        .stdin(Stdio::null())
        .output();
    fs::remove_file(&archive).unwrap();
    String::from_utf8_lossy(&output.unwrap().stdout).into_owned()
}
