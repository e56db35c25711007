//! The number by which programs know a network namespace.
#![expect(unsafe_code, reason = "a system call with pointers")]

use super::{cgroup_link_create, lift_memory_limit, open_cgroup, program::load_for_sockets};
use socket2::{Domain, Socket, Type};
use std::{io, os::fd::AsRawFd, path::Path};

/// The cookie of the calling thread's network namespace.
///
/// # Errors
/// Before Linux 5.14, unless this process is in or below `cgroup`.
pub fn netns_cookie(cgroup: &Path) -> io::Result<u64> {
    let socket = Socket::new(Domain::IPV4, Type::DGRAM, None)?;
    by_option(&socket).map_or_else(|| by_program(&socket, cgroup), Ok)
}

fn by_option(socket: &Socket) -> Option<u64> {
    const SO_NETNS_COOKIE: i32 = 71;
    let (mut cookie, mut size) = (0u64, size_of::<u64>() as libc::socklen_t);
    // SAFETY: the kernel writes at most `size` bytes.
    let result = unsafe {
        libc::getsockopt(socket.as_raw_fd(), libc::SOL_SOCKET, SO_NETNS_COOKIE, (&raw mut cookie).cast(), &raw mut size)
    };
    (result == 0).then_some(cookie)
}

/// Older kernels tell only programs at a cgroup. So for a moment one reports the cookie as this socket's address and port.
/// Cookies are counted up from 1, so 48 bits hold them.
fn by_program(socket: &Socket, cgroup: &Path) -> io::Result<u64> {
    const BPF_CGROUP_INET4_GETSOCKNAME: u32 = 31;
    let ours = socket.cookie()?;
    let code = [
        0x16bf,              // r6 = r1
        46 << 32 | 0x85,     // call get_socket_cookie
        ours << 32 | 0x0118, // r1 = ours: the lower half
        ours >> 32 << 32,    // and the upper
        5 << 16 | 0x105d,    // if r0 != r1, skip five
        0x61bf,              // r1 = r6
        122 << 32 | 0x85,    // call get_netns_cookie
        4 << 16 | 0x0663,    // r6.user_ip4 = r0
        32 << 32 | 0x77,     // r0 >>= 32
        24 << 16 | 0x0663,   // r6.user_port = r0
        1 << 32 | 0xb7,      // r0 = 1
        0x95,                // exit
    ];
    lift_memory_limit();
    let program = load_for_sockets(BPF_CGROUP_INET4_GETSOCKNAME, &code)?;
    let _link = cgroup_link_create(program, open_cgroup(cgroup)?, BPF_CGROUP_INET4_GETSOCKNAME)?;
    let name = socket.local_addr()?.as_socket_ipv4();
    name.map(|name| u64::from(name.port().to_be()) << 32 | u64::from(u32::from_ne_bytes(name.ip().octets())))
        .filter(|cookie| *cookie != 0)
        .ok_or_else(|| io::Error::other("before Linux 5.14, the agent must run in or below --cgroup-root"))
}
