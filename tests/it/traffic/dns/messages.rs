//! Messages that are unusual, damaged or many.

use std::collections::BTreeSet;
use std::io::Write;
use std::net::{Shutdown, TcpStream, UdpSocket};

use anyhow::{Result, ensure};
use testbed::dns::{self, REFUSED, Transport};

use super::{ALLOWED, ANSWER, Cluster, FORBIDDEN, SILENCE, TRANSPORTS, restrict, serve};

/// What the proxy cannot read passes unchanged where every name may, and nowhere else.
pub(in crate::traffic) fn unreadable(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let (at, server) = (cluster.far.at(ipv6, 53), serve(&cluster.far, &[])?);
    let good = dns::query(7, ALLOWED[0], false);
    let changed = |at: usize, byte| [&good[..at], &[byte], &good[at + 1..]].concat();
    let question =
        |name| dns::query(7, name, false).split_last_chunk::<11>().map_or(Vec::new(), |it| it.0[12..].to_vec());
    let two_questions = [&changed(5, 2)[..12], &question(ALLOWED[0]), &question(FORBIDDEN)].concat();
    let messages = [good[..20].to_vec(), changed(2, 5 << 3), changed(5, 0), changed(12, 0xff), two_questions];
    for pattern in ["*.ok.test", "*"] {
        restrict(cluster, at, pattern, &[])?;
        for (transport, message) in TRANSPORTS.iter().flat_map(|it| messages.iter().map(move |message| (*it, message)))
        {
            server.take();
            let answer = dns::ask(&cluster.client.netns, at, transport, message, ANSWER)?;
            let seen: Vec<_> = server.take().into_iter().map(|it| (it.query, it.answer)).collect();
            let is_right = match pattern {
                "*" => seen == [(message.clone(), answer.clone())],
                _ => seen.is_empty() && answer[3] & 0xf == REFUSED,
            };
            ensure!(is_right, "{pattern}, {transport:?}: {message:02x?} got {answer:02x?}; the server saw {seen:02x?}");
        }
    }
    // A server of the node must not get a query whose fragments the node has put together.
    let node = &cluster.nodes[0];
    let own = node.enter(|| UdpSocket::bind("[::]:53"))?;
    let large = [dns::query(7, FORBIDDEN, false), vec![0; 3000]].concat();
    let is_answered = |message| dns::ask(&cluster.client.netns, at, Transport::Udp, message, SILENCE).is_ok();
    own.set_nonblocking(true)?;
    ensure!(
        !is_answered(&large) && !is_answered(&good[..5]) && server.take().is_empty() && own.recv(&mut [0]).is_err()
    );
    Ok(())
}

/// Queries with the same ID from many ports, a retry, and a TCP connection with many open queries.
pub(in crate::traffic) fn many_at_once(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let (client, at) = (&cluster.client, cluster.near.at(ipv6, 53));
    let zone: Vec<_> = (0..100).map(|last| (format!("n{last}.ok.test"), [198, 18, 0, last].into())).collect();
    let server = serve(&cluster.near, &zone)?;
    restrict(cluster, at, "*.ok.test", &[])?;
    let sockets: Vec<_> = client.enter(|| zone.iter().map(|_| dns::udp_socket(at, ANSWER)).collect())?;
    for _retry in 0..2 {
        for (socket, (name, _)) in sockets.iter().zip(&zone) {
            socket.send(&dns::query(7, name, false))?;
        }
        for (socket, (name, address)) in sockets.iter().zip(&zone) {
            let mut answer = [0; 512];
            socket.recv(&mut answer)?;
            ensure!(dns::read_answer(&answer)? == (0, vec![*address]), "{name} got the answer of another name");
        }
    }
    // The pod may ask from the very port that the proxy uses for it.
    server.take();
    dns::ask(&client.netns, at, Transport::Udp, &dns::query(8, ALLOWED[0], false), ANSWER)?;
    let same = client.enter(|| UdpSocket::bind(server.take()[0].client))?;
    same.set_read_timeout(Some(ANSWER))?;
    same.send_to(&dns::query(9, "clash.ok.test", false), at)?;
    same.recv(&mut [0; 512])?;
    ensure!(cluster.metrics()?.sample("causeway_dns_lost_queries_total{reason=\"limit\"}")? == 0.0);

    let mut stream = client.enter(|| TcpStream::connect_timeout(&at, ANSWER))?;
    stream.set_read_timeout(Some(ANSWER))?;
    let mut bytes = Vec::new();
    for (id, (name, _)) in (0..).zip(&zone) {
        dns::write_framed(&mut bytes, &dns::query(id, if id % 10 == 5 { FORBIDDEN } else { name }, false))?;
    }
    // Segments end within messages.
    stream.set_nodelay(true)?;
    bytes.chunks(333).try_for_each(|chunk| stream.write_all(chunk))?;
    stream.shutdown(Shutdown::Write)?;
    let mut ids = BTreeSet::new();
    while let Ok(answer) = dns::read_framed(&mut stream) {
        let id = usize::from(answer[1]);
        let expected = if id % 10 == 5 { (REFUSED, vec![]) } else { (0, vec![zone[id].1]) };
        ensure!(dns::read_answer(&answer)? == expected && ids.insert(id), "query {id} got {answer:02x?}");
    }
    ensure!(ids.len() == zone.len(), "{} of {} queries were answered", ids.len(), zone.len());
    Ok(())
}
