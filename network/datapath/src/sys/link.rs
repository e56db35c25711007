//! Creates, replaces, detaches and reads links.
#![expect(unsafe_code, reason = "system calls with pointers")]

use super::call::{Command, bpf, bpf_fd, pointer, raw};
use nix::sys::statfs::{CGROUP2_SUPER_MAGIC, statfs};
use std::{
    fs::File,
    io,
    os::fd::{AsFd, OwnedFd},
    path::{Path, PathBuf},
};

/// Where a program sits on an interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Hook {
    Ingress,
    Egress,
}

/// What the kernel knows of a tcx link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LinkInfo {
    pub(crate) program: u32,
    /// 0 once the interface is gone.
    pub(crate) ifindex: u32,
}

#[repr(C)]
#[derive(Default)]
struct CreateAttr {
    program_fd: u32,
    /// An interface index, or the descriptor of a cgroup.
    target: u32,
    attach_type: u32,
    flags: u32,
    relative: u32,
    pad: u32,
    expected_revision: u64,
}

#[repr(C)]
struct UpdateAttr {
    link_fd: u32,
    program_fd: u32,
    flags: u32,
    old_program_fd: u32,
}

#[repr(C)]
struct DetachAttr {
    link_fd: u32,
}

#[repr(C)]
struct InfoAttr {
    fd: u32,
    len: u32,
    info: u64,
}

#[repr(C)]
#[derive(Default)]
struct RawInfo {
    kind: u32,
    id: u32,
    program: u32,
    pad: u32,
    ifindex: u32,
    attach_type: u32,
}

impl Hook {
    pub(crate) const ALL: [Self; 2] = [Self::Ingress, Self::Egress];

    fn attach_type(self) -> u32 {
        // BPF_TCX_INGRESS and BPF_TCX_EGRESS.
        match self {
            Self::Ingress => 46,
            Self::Egress => 47,
        }
    }
}

/// Attaches a program to an interface of the calling thread's namespace.
pub(crate) fn link_create(program: impl AsFd, ifindex: u32, hook: Hook) -> io::Result<OwnedFd> {
    create(program, ifindex, hook.attach_type(), 0)
}

/// Opens a cgroup v2. Systems that still use v1 mount it below that.
pub(crate) fn open_cgroup(path: &Path) -> io::Result<File> {
    let is_v2 = |path: &PathBuf| statfs(path).is_ok_and(|found| found.filesystem_type() == CGROUP2_SUPER_MAGIC);
    let found = [path.to_owned(), path.join("unified")].into_iter().find(is_v2);
    File::open(found.ok_or_else(|| io::Error::other("no cgroup v2 is there"))?)
}

/// Attaches a program to a cgroup, beside those that it has.
pub(crate) fn cgroup_link_create(program: impl AsFd, cgroup: impl AsFd, attach_type: u32) -> io::Result<OwnedFd> {
    create(program, raw(cgroup.as_fd()), attach_type, 0)
}

/// Attaches a program in a device's driver. It fails if the device has another one.
pub(crate) fn xdp_link_create(program: impl AsFd, ifindex: u32) -> io::Result<OwnedFd> {
    const BPF_XDP: u32 = 37;
    const XDP_FLAGS_DRV_MODE: u32 = 1 << 2;
    create(program, ifindex, BPF_XDP, XDP_FLAGS_DRV_MODE)
}

fn create(program: impl AsFd, target: u32, attach_type: u32, flags: u32) -> io::Result<OwnedFd> {
    let mut attr = CreateAttr { program_fd: raw(program.as_fd()), target, attach_type, flags, ..CreateAttr::default() };
    // SAFETY: no pointers.
    unsafe { bpf_fd(Command::LinkCreate, &mut attr) }
}

/// Whether the kernel has tcx: Linux 6.6, or an older one to which a distribution ported it. Attaches nothing: it asks
/// for interface 0, which does not exist, and only a kernel with tcx gets as far as to say so.
pub(crate) fn has_tcx() -> io::Result<bool> {
    // r0 = 0; exit
    let program = super::load_classifier(&[0xb7, 0x95])?;
    match link_create(&program, 0, Hook::Ingress) {
        Err(error) => Ok(error.raw_os_error() == Some(libc::ENODEV)),
        Ok(_) => Err(io::Error::other("the kernel attached a program to interface 0")),
    }
}

/// Replaces the program of a link atomically: every packet meets the old or the new one.
pub(crate) fn link_update(link: impl AsFd, program: impl AsFd) -> io::Result<()> {
    let mut attr =
        UpdateAttr { link_fd: raw(link.as_fd()), program_fd: raw(program.as_fd()), flags: 0, old_program_fd: 0 };
    // SAFETY: no pointers.
    unsafe { bpf(Command::LinkUpdate, &mut attr).map(drop) }
}

pub(crate) fn link_detach(link: impl AsFd) -> io::Result<()> {
    // SAFETY: no pointers.
    unsafe { bpf(Command::LinkDetach, &mut DetachAttr { link_fd: raw(link.as_fd()) }).map(drop) }
}

pub(crate) fn link_info(link: impl AsFd) -> io::Result<LinkInfo> {
    let mut info = RawInfo::default();
    let mut attr = InfoAttr {
        fd: raw(link.as_fd()),
        len: size_of::<RawInfo>() as u32,
        info: pointer(std::ptr::from_mut(&mut info)),
    };
    // SAFETY: the kernel writes at most `len` bytes of `info`.
    unsafe { bpf(Command::ObjGetInfoByFd, &mut attr)? };
    Ok(LinkInfo { program: info.program, ifindex: info.ifindex })
}
