//! Sends ICMP echo requests (RFC 792, RFC 4443). Each address has its own connected raw socket, so the kernel delivers
//! only the packets of that address.

use std::io;
use std::net::{IpAddr, UdpSocket as StdSocket};
use std::time::Duration;

use model::IpFamily;
use nix::sys::socket::{AddressFamily, SockFlag, SockProtocol, SockType, socket};
use tokio::net::UdpSocket;

/// Time between two requests, as in Cilium (pkg/health/server/prober.go).
const GAP: Duration = Duration::from_millis(100);

/// Length of an echo request in bytes: type, code, checksum, identifier and sequence number.
const HEADER: usize = 8;

/// Sends up to `requests` echo requests until one is answered. After the last one it waits without a time limit.
///
/// # Errors
///
/// Without the right to open a raw socket, without a route, and for an ICMP error.
pub async fn ping(ip: IpAddr, requests: u16) -> io::Result<()> {
    let socket = UdpSocket::from_std(open(ip)?)?;
    let id = rand::random::<u16>();
    for number in 0..requests {
        socket.send(&request(ip, id, number)).await?;
        let last = number + 1 == requests;
        match last {
            true => return answered(&socket, ip, id).await,
            false => {
                if let Ok(answer) = tokio::time::timeout(GAP, answered(&socket, ip, id)).await {
                    return answer;
                }
            }
        }
    }
    Ok(())
}

/// Opens a socket for ICMP with one address.
pub(crate) fn open(ip: IpAddr) -> io::Result<StdSocket> {
    open_raw(ip, if ip.is_ipv4() { SockProtocol::Icmp } else { SockProtocol::IcmpV6 })
}

/// Opens a raw socket that receives the packets of one protocol from one address.
pub(crate) fn open_raw(ip: IpAddr, protocol: SockProtocol) -> io::Result<StdSocket> {
    let family = if ip.is_ipv4() { AddressFamily::Inet } else { AddressFamily::Inet6 };
    let raw = socket(family, SockType::Raw, SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK, protocol)?;
    // tokio has no raw socket. Its UDP socket works: `connect`, `send` and `recv` are the same system calls.
    let socket = StdSocket::from(raw);
    socket.connect((ip, 0))?;
    Ok(socket)
}

/// Returns when an answer to one of our requests arrives.
async fn answered(socket: &UdpSocket, ip: IpAddr, id: u16) -> io::Result<()> {
    let mut packet = [0; 128];
    loop {
        let length = socket.recv(&mut packet).await?;
        if is_answer(&packet[..length], IpFamily::of(ip), id) {
            return Ok(());
        }
    }
}

pub(crate) fn request(ip: IpAddr, id: u16, number: u16) -> [u8; HEADER] {
    let kind = if ip.is_ipv4() { 8 } else { 128 };
    let ([id0, id1], [number0, number1]) = (id.to_be_bytes(), number.to_be_bytes());
    let mut packet = [kind, 0, 0, 0, id0, id1, number0, number1];
    if ip.is_ipv4() {
        // The ICMPv6 checksum includes the IP addresses; the kernel fills it in.
        let words = packet.as_chunks().0.iter().map(|word| u32::from(u16::from_be_bytes(*word)));
        let sum = words.sum::<u32>();
        let folded = (sum & 0xffff) + (sum >> 16);
        let folded = (folded & 0xffff) + (folded >> 16);
        packet[2..4].copy_from_slice(&(!(folded as u16)).to_be_bytes());
    }
    packet
}

fn is_answer(packet: &[u8], family: IpFamily, id: u16) -> bool {
    answered_number(packet, family, id).is_some()
}

/// The sequence number of an answer to one of our requests.
pub(crate) fn answered_number(packet: &[u8], family: IpFamily, id: u16) -> Option<u16> {
    let icmp = payload(packet, family).get(..HEADER)?;
    let kind = if family == IpFamily::Ipv4 { 0 } else { 129 };
    (icmp[..2] == [kind, 0] && icmp[4..6] == id.to_be_bytes()).then(|| u16::from_be_bytes([icmp[6], icmp[7]]))
}

/// What follows the IP header. A raw socket delivers the IPv4 header, but not the IPv6 header.
pub(crate) fn payload(packet: &[u8], family: IpFamily) -> &[u8] {
    let skipped =
        if family == IpFamily::Ipv4 { packet.first().map_or(0, |first| usize::from(first & 15) * 4) } else { 0 };
    packet.get(skipped..).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_have_a_sum_and_only_our_answers_count() {
        let v4 = "192.0.2.1".parse().unwrap();
        let sent = request(v4, 0x1234, 1);
        assert_eq!(sent, [8, 0, 0xe5, 0xca, 0x12, 0x34, 0, 1]);
        assert_eq!(request("fd00::1".parse().unwrap(), 0x1234, 1), [128, 0, 0, 0, 0x12, 0x34, 0, 1]);
        let mut packet = vec![0x45; 20];
        packet.extend([0, 0, 0, 0, 0x12, 0x34, 0, 1]);
        assert!(is_answer(&packet, IpFamily::Ipv4, 0x1234) && !is_answer(&packet, IpFamily::Ipv4, 0x1235));
        assert!(!is_answer(&packet[..27], IpFamily::Ipv4, 0x1234) && !is_answer(&[], IpFamily::Ipv4, 0x1234));
        assert!(is_answer(&[129, 0, 0, 0, 0x12, 0x34, 0, 1], IpFamily::Ipv6, 0x1234));
        packet[20] = 8;
        assert!(!is_answer(&packet, IpFamily::Ipv4, 0x1234), "our own request, on the loopback device");
    }

    #[tokio::test]
    async fn this_host_answers() {
        if !nix::unistd::geteuid().is_root() {
            println!("SKIP ping: a raw socket needs root");
            return;
        }
        for ip in ["127.0.0.1", "::1"] {
            let answer = tokio::time::timeout(Duration::from_secs(5), ping(ip.parse().unwrap(), 3)).await;
            match answer.expect("it does not answer") {
                Err(error) if ip == "::1" => println!("no IPv6 here: {error}"),
                answer => answer.unwrap(),
            }
        }
    }
}
