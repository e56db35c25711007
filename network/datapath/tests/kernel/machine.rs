//! A virtual machine whose first process runs this very binary.
//!
//! The processor is emulated, which takes minutes: where this machine is a virtual one itself, KVM may be there and a kernel hang
//! in it.

#[path = "machine/initramfs.rs"]
mod initramfs;

use std::{
    fs::{self, File},
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};

/// A guest that has said nothing for so long hangs. A whole run has no limit, because it grows with the tests.
const SILENCE: Duration = Duration::from_secs(2400);
/// In MiB. On kernels before 5.14 conntrack's maps are allocated whole, and the binary is in memory too.
const MEMORY: &str = "2048";
/// A kernel that hangs prints its stack and ends.
const COMMAND_LINE: &str = "console=ttyS0 loglevel=5 panic=-1 softlockup_panic=1 watchdog_thresh=60 mitigations=off";

/// Boots the kernel that is unpacked in `tree`, with QEMU's options for the `processor`. Returns what the console said, which can
/// be followed meanwhile in `console.log` there.
///
/// The processor must lack `cx16`: QEMU 7.2 corrupts the flags in cmpxchg16b, which Linux 6.12 uses for every allocation.
pub(crate) fn run(tree: &Path, processor: &str, arguments: &str) -> String {
    let mut files = fs::read_dir(tree.join("boot")).unwrap().map(|entry| entry.unwrap().path());
    let image = files.find(|path| path.to_string_lossy().contains("vmlinuz-")).unwrap();
    let archive = tempfile::NamedTempFile::new().unwrap();
    fs::write(&archive, initramfs::build(tree, arguments)).unwrap();
    let log = tree.join("console.log");
    let console = File::create(&log).unwrap();
    let mut emulator = Command::new("qemu-system-x86_64")
        .args(processor.split(' '))
        .args(["-m", MEMORY, "-nographic", "-no-reboot", "-append", COMMAND_LINE])
        .arg("-kernel")
        .arg(image)
        .arg("-initrd")
        .arg(archive.path())
        .stdin(Stdio::null())
        .stdout(console.try_clone().unwrap())
        .stderr(console.try_clone().unwrap())
        .spawn()
        .expect("qemu-system-x86 is installed");
    let silence = || console.metadata().unwrap().modified().unwrap().elapsed().unwrap_or_default();
    while emulator.try_wait().unwrap().is_none() {
        if silence() > SILENCE {
            emulator.kill().unwrap();
        }
        std::thread::sleep(Duration::from_secs(1));
    }
    String::from_utf8_lossy(&fs::read(log).unwrap()).into_owned()
}
