//! The host's own name servers and search domains.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::net::{TcpStream, UdpSocket};

use super::PORT;
use crate::message::Head;
use crate::proxy::tcp;

/// The file changes with the host's network, so it is read again after this time.
const FRESH: Duration = Duration::from_secs(1);
/// The wait for one server. Pods wait 5 s, in which a second server can still answer.
const PATIENCE: Duration = Duration::from_secs(2);
/// As in glibc.
const MAX_SERVERS: usize = 3;
/// Room for an answer over UDP.
const MAX_ANSWER: usize = 4096;

pub struct HostResolver {
    file: PathBuf,
    read: Mutex<Option<(Instant, Arc<ResolvConf>)>>,
}

#[derive(Debug, Default, PartialEq)]
struct ResolvConf {
    servers: Vec<SocketAddr>,
    search: Vec<String>,
}

impl HostResolver {
    pub fn new(file: PathBuf) -> Self {
        Self { file, read: Mutex::default() }
    }

    pub fn search_domains(&self) -> Vec<String> {
        self.conf().search.clone()
    }

    /// The answer of the first server that gives one. `own` is not asked, for a host may name us as its server.
    pub(super) async fn ask(&self, query: &[u8], over_tcp: bool, own: SocketAddr) -> Option<Vec<u8>> {
        let conf = self.conf();
        for server in conf.servers.iter().filter(|server| **server != own) {
            let answer =
                async { if over_tcp { ask_by_tcp(*server, query).await } else { ask_by_udp(*server, query).await } };
            if let Ok(Ok(answer)) = tokio::time::timeout(PATIENCE, answer).await {
                return Some(answer);
            }
        }
        None
    }

    fn conf(&self) -> Arc<ResolvConf> {
        let (mut read, now) = (self.read.lock(), runtime::now());
        read.take_if(|(at, _)| now >= *at + FRESH);
        let load = || (now, Arc::new(ResolvConf::parse(&runtime::read_text(&self.file).unwrap_or_default())));
        Arc::clone(&read.get_or_insert_with(load).1)
    }
}

impl ResolvConf {
    /// Skips what it cannot read, and takes the host itself if no server is left, as glibc does.
    fn parse(text: &str) -> Self {
        let mut conf = Self::default();
        for line in text.lines() {
            let mut words = line.split(['#', ';']).next().unwrap_or_default().split_whitespace();
            match words.next() {
                Some("nameserver") => conf.servers.extend(words.next().and_then(server)),
                Some("search" | "domain") => {
                    conf.search = words.filter(|word| *word != ".").map(str::to_owned).collect()
                }
                _ => {}
            }
        }
        conf.servers.truncate(MAX_SERVERS);
        if conf.servers.is_empty() {
            conf.servers.push((Ipv4Addr::LOCALHOST, PORT).into());
        }
        conf
    }
}

/// Reads an address; a link-local one has its device after `%`.
fn server(text: &str) -> Option<SocketAddr> {
    let Some((ip, device)) = text.split_once('%') else { return Some(SocketAddr::new(text.parse().ok()?, PORT)) };
    let scope = device.parse().ok().or_else(|| nix::net::if_::if_nametoindex(device).ok())?;
    Some(SocketAddrV6::new(ip.parse().ok()?, PORT, 0, scope).into())
}

/// Each query has a socket of its own, so that whoever forges an answer must guess the port.
async fn ask_by_udp(server: SocketAddr, query: &[u8]) -> io::Result<Vec<u8>> {
    let any: IpAddr = if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(server).await?;
    socket.send(query).await?;
    let (id, mut answer) = (Head::read(query).map(|head| head.id), vec![0; MAX_ANSWER]);
    loop {
        let length = socket.recv(&mut answer).await?;
        if Head::read(&answer[..length]).is_some_and(|head| head.is_answer && Some(head.id) == id) {
            answer.truncate(length);
            return Ok(answer);
        }
    }
}

async fn ask_by_tcp(server: SocketAddr, query: &[u8]) -> io::Result<Vec<u8>> {
    let (mut from, mut to) = TcpStream::connect(server).await?.into_split();
    tcp::write(&mut to, query).await?;
    tcp::read(&mut from).await
}

#[cfg(test)]
mod tests {
    use super::*;

    /// containers/aardvark-dns#535: a link-local server kept the whole name server from starting.
    #[test]
    fn the_file_is_read_as_the_host_reads_it() {
        let text = "# by DHCP\r\nnameserver fe80::1%lo\nnameserver what\n nameserver\t192.0.2.1 ; first\ndomain old.test\n\
                    search a.test b.test # two\noptions edns0\n";
        let servers = vec!["[fe80::1%1]:53".parse().unwrap(), "192.0.2.1:53".parse().unwrap()];
        assert_eq!(ResolvConf::parse(text), ResolvConf { servers, search: vec!["a.test".into(), "b.test".into()] });
        assert_eq!(ResolvConf::parse("search .").servers, ["127.0.0.1:53".parse().unwrap()]);
    }
}
