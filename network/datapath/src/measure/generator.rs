//! How many packets a node forwards. Frames leave one veth, and are counted and dropped at another, all on the calling CPU.

use super::{ARRAY, FRAMES, MAP_VALUE, RESTORED, SKB_STORE_BYTES, instruction, restore, store_heads};
use crate::sys;
use ebpf_abi::Plain;
use std::{
    io,
    os::fd::{AsFd, AsRawFd, OwnedFd},
    time::Instant,
};

const CLONE_REDIRECT: i32 = 13;
const XDP_DROP: i32 = 1;
const XDP_PASS: i32 = 2;
const SENT: u32 = 200_000;
/// Where a frame of IPv4 has its source port.
const SOURCE_PORT: i32 = 34;

/// The far ends of a node's two veth pairs.
pub struct Generator {
    from: u32,
    received: OwnedFd,
    _links: [OwnedFd; 2],
}

impl Generator {
    /// # Errors
    /// The kernel's answer.
    pub fn new(from: u32, to: u32) -> io::Result<Self> {
        let received = sys::create_map(ARRAY, 4, 8, 1, 0)?;
        // r1 = &received; r2 = 1; lock *r1 += r2
        let count = [
            instruction(0x18, 1, MAP_VALUE, 0, received.as_raw_fd()),
            0,
            instruction(0xb7, 2, 0, 0, 1),
            instruction(0xdb, 1, 2, 0, 0),
        ];
        let attach =
            |device, code: &[u64]| sys::xdp_link_create(&sys::load_xdp(&[code, &exit(XDP_DROP)].concat())?, device);
        Ok(Self { from, _links: [attach(from, &[])?, attach(to, &count)?], received })
    }

    /// The frames that arrive in a second. With `are_new`, each gets a random source port, so they must be UDP without a checksum.
    ///
    /// # Errors
    /// The kernel's answer; [`io::ErrorKind::InvalidInput`] for a frame of less than 96 bytes.
    pub fn rate(&self, frames: &[Vec<u8>], are_new: bool) -> io::Result<f64> {
        let heads = sys::create_map(ARRAY, 4, RESTORED as u32 * FRAMES, 1, 0)?;
        let first = frames.first().ok_or(io::ErrorKind::InvalidInput)?;
        store_heads(&heads, frames)?;
        let mut code = restore(heads.as_fd());
        if are_new {
            code.extend([
                // call get_prandom_u32; *(r10 - 8) = r0; r1 = r6; r2 = 34; r3 = r10 - 8; r4 = 2; r5 = 0; call skb_store_bytes
                instruction(0x85, 0, 0, 0, 7),
                instruction(0x7b, 10, 0, -8, 0),
                instruction(0xbf, 1, 6, 0, 0),
                instruction(0xb7, 2, 0, 0, SOURCE_PORT),
                instruction(0xbf, 3, 10, 0, 0),
                instruction(0x07, 3, 0, 0, -8),
                instruction(0xb7, 4, 0, 0, 2),
                instruction(0xb7, 5, 0, 0, 0),
                instruction(0x85, 0, 0, 0, SKB_STORE_BYTES),
            ]);
        }
        code.extend([
            // r1 = r6; r2 = from; r3 = 0; call clone_redirect
            instruction(0xbf, 1, 6, 0, 0),
            instruction(0xb7, 2, 0, 0, self.from as i32),
            instruction(0xb7, 3, 0, 0, 0),
            instruction(0x85, 0, 0, 0, CLONE_REDIRECT),
        ]);
        code.extend(exit(0));
        let (program, before, began) = (sys::load_classifier(&code)?, self.received()?, Instant::now());
        sys::test_run(program, first, self.from, 0, SENT)?;
        Ok((self.received()? - before) as f64 / began.elapsed().as_secs_f64())
    }

    fn received(&self) -> io::Result<u64> {
        Ok(sys::lookup_elem(&self.received, &[0; 4], 8)?.and_then(|bytes| u64::from_bytes(&bytes)).unwrap_or_default())
    }
}

/// Attaches a program that does nothing. Before Linux 5.13 a veth needs one to receive what XDP sends at its peer.
///
/// # Errors
/// The kernel's answer.
pub fn accept_xdp_frames(device: u32) -> io::Result<OwnedFd> {
    sys::lift_memory_limit();
    sys::xdp_link_create(&sys::load_xdp(&exit(XDP_PASS))?, device)
}

fn exit(action: i32) -> [u64; 2] {
    [instruction(0xb7, 0, 0, 0, action), instruction(0x95, 0, 0, 0, 0)]
}
