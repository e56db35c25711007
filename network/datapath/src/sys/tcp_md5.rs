//! Signatures of TCP segments (RFC 2385), which no socket library offers.
#![expect(unsafe_code, reason = "a system call with pointers")]

use std::{
    io,
    net::IpAddr,
    os::fd::{AsFd, AsRawFd},
};

/// The size of `struct tcp_md5sig`, and the offsets of its key's length and of the key. It begins with a socket address.
const SIZE: usize = 216;
const LENGTH: usize = 130;
const KEY: usize = 136;

/// Makes a socket sign all segments to a peer, and drop those from it that are not signed.
///
/// # Errors
/// If the key has more than 80 bytes, or the kernel lacks `CONFIG_TCP_MD5SIG`.
pub fn set_tcp_md5(socket: &impl AsFd, peer: IpAddr, key: &[u8]) -> io::Result<()> {
    let mut option = [0u8; SIZE];
    let (family, offset, octets) = match peer {
        IpAddr::V4(ip) => (libc::AF_INET, 4, ip.octets().to_vec()),
        IpAddr::V6(ip) => (libc::AF_INET6, 8, ip.octets().to_vec()),
    };
    option[..2].copy_from_slice(&(family as u16).to_ne_bytes());
    option[offset..][..octets.len()].copy_from_slice(&octets);
    option.get_mut(KEY..KEY + key.len()).ok_or(io::ErrorKind::InvalidInput)?.copy_from_slice(key);
    option[LENGTH..][..2].copy_from_slice(&(key.len() as u16).to_ne_bytes());
    // SAFETY: the kernel reads `SIZE` bytes.
    let result = unsafe {
        let fd = socket.as_fd().as_raw_fd();
        libc::setsockopt(fd, libc::IPPROTO_TCP, libc::TCP_MD5SIG, option.as_ptr().cast(), SIZE as libc::socklen_t)
    };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}
