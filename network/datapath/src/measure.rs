//! How long a program takes for a packet.
//!
//! A test run repeats on one buffer, which a program that translates or counts hops changes. So a
//! small program puts the first bytes back and calls the measured one; its own time, measured with
//! an empty program, is subtracted.

mod generator;

pub use self::generator::{Generator, accept_xdp_frames};
use crate::sys;
use std::{
    io,
    os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd},
    time::Duration,
};

/// Bytes put back: all headers of both families.
const RESTORED: usize = 96;
/// Runs in one test run.
const REPEAT: u32 = 20_000;
/// Each run takes one of this many frames, at random. A power of two.
pub const FRAMES: u32 = 1024;
/// Test runs, of which the median counts.
const ROUNDS: usize = 7;

const ARRAY: u32 = 2;
const PROGRAM_ARRAY: u32 = 3;
const MAP_FD: u8 = 1;
const MAP_VALUE: u8 = 2;
const SKB_STORE_BYTES: i32 = 9;

/// A program that restores a packet and calls another.
pub struct Stopwatch {
    wrapper: OwnedFd,
    packet: OwnedFd,
    target: OwnedFd,
    overhead: Duration,
    ifindex: u32,
}

/// What was measured.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Measured {
    /// The action of the last run.
    pub action: u32,
    pub nanos_per_packet: f64,
}

impl Stopwatch {
    /// Measures on packets of `ifindex`, an interface of the calling thread's namespace.
    ///
    /// # Errors
    /// The kernel's answer.
    pub fn new(ifindex: u32) -> io::Result<Self> {
        let packet = sys::create_map(ARRAY, 4, RESTORED as u32 * FRAMES, 1, 0)?;
        let target = sys::create_map(PROGRAM_ARRAY, 4, 4, 1, 0)?;
        let wrapper = sys::load_classifier(&wrapper(packet.as_fd(), target.as_fd()))?;
        // mov r0, 0; exit
        let empty = sys::load_classifier(&[instruction(0xb7, 0, 0, 0, 0), instruction(0x95, 0, 0, 0, 0)])?;
        let mut stopwatch = Self { wrapper, packet, target, overhead: Duration::ZERO, ifindex };
        stopwatch.overhead = stopwatch.run(empty.as_fd(), &[vec![0; 128]])?.1;
        Ok(stopwatch)
    }

    /// The mean time of `program` on `frames`, which must be equal after their first 96 bytes.
    ///
    /// # Errors
    /// The kernel's answer; [`io::ErrorKind::InvalidInput`] for a short frame.
    pub fn measure(&self, program: impl AsFd, frames: &[Vec<u8>]) -> io::Result<Measured> {
        let (action, time) = self.run(program.as_fd(), frames)?;
        Ok(Measured { action, nanos_per_packet: time.saturating_sub(self.overhead).as_nanos() as f64 })
    }

    fn run(&self, program: BorrowedFd<'_>, frames: &[Vec<u8>]) -> io::Result<(u32, Duration)> {
        let first = frames.first().ok_or(io::ErrorKind::InvalidInput)?;
        store_heads(&self.packet, frames)?;
        sys::update_elem(&self.target, &[0; 4], &program.as_raw_fd().to_ne_bytes())?;
        let runs = (0..ROUNDS).map(|_| sys::test_run(&self.wrapper, first, self.ifindex, 0, REPEAT));
        let mut runs = runs.collect::<io::Result<Vec<_>>>()?;
        runs.sort_by_key(|run| run.duration);
        Ok((runs[ROUNDS / 2].action, runs[ROUNDS / 2].duration))
    }
}

fn store_heads(map: &OwnedFd, frames: &[Vec<u8>]) -> io::Result<()> {
    let heads: Option<Vec<_>> =
        frames.iter().cycle().take(FRAMES as usize).map(|frame| frame.get(..RESTORED)).collect();
    sys::update_elem(map, &[0; 4], &heads.ok_or(io::ErrorKind::InvalidInput)?.concat())
}

/// `skb_store_bytes(skb, 0, &packet[random], 96, 0); tail_call(skb, target, 0); return -1`
fn wrapper(packet: BorrowedFd<'_>, target: BorrowedFd<'_>) -> Vec<u64> {
    let mut code = restore(packet);
    // r2 = target; r3 = 0; call tail_call
    code.extend([instruction(0x18, 2, MAP_FD, 0, target.as_raw_fd()), 0]);
    code.extend([
        instruction(0xb7, 3, 0, 0, 0),
        instruction(0x85, 0, 0, 0, 12),
        instruction(0xb7, 0, 0, 0, -1),
        instruction(0x95, 0, 0, 0, 0),
    ]);
    code
}

/// Writes the head of a random frame. The context is left in r1 and r6.
fn restore(packet: BorrowedFd<'_>) -> Vec<u64> {
    let mut code = vec![
        // r6 = r1; call get_prandom_u32; r0 &= FRAMES - 1; r0 *= 96
        instruction(0xbf, 6, 1, 0, 0),
        instruction(0x85, 0, 0, 0, 7),
        instruction(0x57, 0, 0, 0, FRAMES as i32 - 1),
        instruction(0x27, 0, 0, 0, RESTORED as i32),
    ];
    // r3 = &packet[0]
    code.extend([instruction(0x18, 3, MAP_VALUE, 0, packet.as_raw_fd()), 0]);
    code.extend([
        // r3 += r0; r1 = r6; r2 = 0
        instruction(0x0f, 3, 0, 0, 0),
        instruction(0xbf, 1, 6, 0, 0),
        instruction(0xb7, 2, 0, 0, 0),
        // r4 = 96; r5 = 0; call store_bytes
        instruction(0xb7, 4, 0, 0, RESTORED as i32),
        instruction(0xb7, 5, 0, 0, 0),
        instruction(0x85, 0, 0, 0, SKB_STORE_BYTES),
        instruction(0xbf, 1, 6, 0, 0),
    ]);
    code
}

/// `struct bpf_insn` on a little-endian machine.
const fn instruction(code: u8, dst: u8, src: u8, offset: i16, immediate: i32) -> u64 {
    code as u64 | (dst as u64 | (src as u64) << 4) << 8 | (offset as u16 as u64) << 16 | (immediate as u32 as u64) << 32
}
