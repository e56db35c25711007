//! The files of a machine that runs this binary and goes off: a `newc` archive (the kernel's
//! `Documentation/driver-api/early-userspace/buffer-format.rst`).

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

/// What the datapath and its tests need, in an order in which they load. What a kernel has built in has no file.
const MODULES: [&str; 9] =
    ["llc", "stp", "bridge", "udp_tunnel", "ip6_udp_tunnel", "vxlan", "veth", "sch_ingress", "cls_bpf"];

const INIT: &str = r#"#!/bin/busybox sh
/bin/busybox --install -s /bin
export PATH=/bin CI=true CAUSEWAY_TEST_EMULATED=1
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
mount -t tmpfs tmp /tmp
mount -t tmpfs run /run
mount -t bpf bpf /sys/fs/bpf
for module in $(cat /modules/order); do insmod /modules/$module; done
ip link set lo up
echo "kernel: $(uname -r)"
cd /tmp
/test $(cat /arguments)
poweroff -f
"#;

const DIRECTORY: u32 = 0o040_755;
const PROGRAM: u32 = 0o100_755;

/// The archive, with the modules below `modules`.
pub(super) fn build(modules: &Path, arguments: &str) -> Vec<u8> {
    let mut archive = Archive::default();
    for folder in ["bin", "proc", "sys", "dev", "tmp", "run", "modules", "lib", "lib64", "usr"] {
        archive.add(folder, DIRECTORY, &[]);
    }
    archive.add("init", PROGRAM, INIT.as_bytes());
    archive.add("arguments", PROGRAM, arguments.as_bytes());
    archive.add("bin/busybox", PROGRAM, &fs::read("/bin/busybox").expect("busybox-static is installed"));
    let test = std::env::current_exe().unwrap();
    archive.add("test", PROGRAM, &fs::read(&test).unwrap());
    for library in libraries(&test) {
        archive.add_with_folders(&library);
    }
    let mut order = String::new();
    for module in MODULES {
        let file = format!("{module}.ko");
        let unpack = |path| Command::new("/bin/busybox").arg("xzcat").arg(path).output().unwrap().stdout;
        let plain = find(modules, &file).map(|path| fs::read(path).unwrap());
        if let Some(bytes) = plain.or_else(|| find(modules, &format!("{file}.xz")).map(unpack)) {
            archive.add(&format!("modules/{file}"), PROGRAM, &bytes);
            order += &format!("{file}\n");
        }
    }
    archive.add("modules/order", PROGRAM, order.as_bytes());
    archive.add("TRAILER!!!", 0, &[]);
    archive.bytes
}

/// The shared libraries of a program, with its loader and the cache by which that finds those outside the usual folders.
fn libraries(program: &Path) -> Vec<PathBuf> {
    let listed = Command::new("ldd").arg(program).output().unwrap();
    let listed = String::from_utf8(listed.stdout).unwrap();
    listed
        .split_whitespace()
        .filter(|word| word.starts_with('/'))
        .chain(["/etc/ld.so.cache"])
        .map(PathBuf::from)
        .collect()
}

fn find(folder: &Path, name: &str) -> Option<PathBuf> {
    let entries: Vec<PathBuf> = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    entries.iter().find_map(|path| match path.is_dir() && !path.is_symlink() {
        true => find(path, name),
        false => path.ends_with(name).then(|| path.clone()),
    })
}

#[derive(Default)]
struct Archive {
    bytes: Vec<u8>,
    files: u32,
}

impl Archive {
    fn add(&mut self, name: &str, mode: u32, content: &[u8]) {
        self.files += 1;
        // Magic; inode, mode, owner, group, links, time, size, four device numbers, length of the name, checksum.
        let length = u32::try_from(content.len()).unwrap();
        let fields = [self.files, mode, 0, 0, 1, 0, length, 0, 0, 0, 0, name.len() as u32 + 1, 0];
        self.bytes.extend(b"070701");
        fields.iter().for_each(|field| self.bytes.extend(format!("{field:08x}").bytes()));
        self.bytes.extend(name.bytes().chain([0]));
        self.pad();
        self.bytes.extend(content);
        self.pad();
    }

    fn add_with_folders(&mut self, path: &Path) {
        let mut folders: Vec<&Path> = path.ancestors().skip(1).filter(|folder| folder.parent().is_some()).collect();
        folders.reverse();
        for folder in folders {
            self.add(&inside(folder), DIRECTORY, &[]);
        }
        self.add(&inside(path), PROGRAM, &fs::read(path).unwrap());
    }

    fn pad(&mut self) {
        self.bytes.resize(self.bytes.len().next_multiple_of(4), 0);
    }
}

fn inside(path: &Path) -> String {
    path.strip_prefix("/").unwrap().to_str().unwrap().to_owned()
}
