//! Finds the largest packet that reaches an address and comes back, by pings of several sizes.

use std::net::IpAddr;
use std::time::Duration;

use tokio::net::UdpSocket;

use crate::ping::{answered_number, request};

/// Size of the smallest ping in bytes, with its IP header.
const SMALLEST: u16 = 64;
/// Sizes per round. Four rounds narrow the largest MTU, 65,535, down to a byte.
const SIZES: u16 = 16;
/// How often a round is sent, and how long each waits for answers.
const ATTEMPTS: (u32, Duration) = (3, Duration::from_millis(400));

/// The size of the largest packet that is answered, up to `mtu`; `None` if none is.
pub(super) async fn largest(socket: &UdpSocket, ip: IpAddr, mtu: u16) -> Option<u16> {
    search(mtu, async |sizes| round(socket, ip, &sizes).await).await
}

/// `round` returns the largest of some sizes that passes.
async fn search<F: Future<Output = Option<u16>>>(mtu: u16, round: impl Fn(Vec<u16>) -> F) -> Option<u16> {
    // The first packets may be lost while neighbours are resolved, so they get a second round.
    let mut passes = match round(vec![SMALLEST, mtu]).await {
        Some(size) => size,
        None => round(vec![SMALLEST, mtu]).await?,
    };
    let mut limit = mtu;
    while passes < limit {
        let step = (limit - passes).div_ceil(SIZES);
        let mut sizes: Vec<u16> = (passes + 1..=limit).rev().step_by(step.into()).collect();
        sizes.reverse();
        passes = round(sizes.clone()).await.unwrap_or(passes);
        limit = sizes.into_iter().find(|size| *size > passes).map_or(passes, |lost| lost - 1);
    }
    Some(passes)
}

/// Sends a ping of each size, in rising order. The sequence number of a ping is its size.
async fn round(socket: &UdpSocket, ip: IpAddr, sizes: &[u16]) -> Option<u16> {
    let (id, mut best) = (rand::random::<u16>(), None);
    let header = if ip.is_ipv4() { 20 } else { 40 };
    for _ in 0..ATTEMPTS.0 {
        for size in sizes.iter().filter(|size| Some(**size) > best) {
            // Zeros do not change the checksum.
            let mut packet = request(ip, id, *size).to_vec();
            packet.resize(usize::from(*size).saturating_sub(header), 0);
            // A packet that cannot be sent counts as lost.
            socket.send(&packet).await.ok();
        }
        let receive = async {
            let mut packet = [0; 128];
            while best.as_ref() != sizes.last() {
                let Ok(length) = socket.recv(&mut packet).await else { continue };
                let size = answered_number(&packet[..length], model::IpFamily::of(ip), id);
                best = best.max(size.filter(|size| sizes.contains(size)));
            }
        };
        if tokio::time::timeout(ATTEMPTS.1, receive).await.is_ok() {
            break;
        }
    }
    best
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test]
    async fn every_limit_is_found_to_the_byte_in_five_rounds() {
        for mtu in [1450, 8950, u16::MAX] {
            for limit in (0..=mtu).step_by(7).chain([SMALLEST, mtu - 1, mtu]) {
                let rounds = Cell::new(0);
                let round = |sizes: Vec<u16>| {
                    rounds.set(rounds.get() + 1);
                    std::future::ready(sizes.into_iter().filter(|size| *size <= limit).max())
                };
                assert_eq!(search(mtu, round).await, (limit >= SMALLEST).then_some(limit), "MTU {mtu}");
                assert!(rounds.get() <= 5, "{} rounds for {limit} of {mtu}", rounds.get());
            }
        }
    }
}
