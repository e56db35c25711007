//! A TCP load balancer: each new connection of a client goes to the next server.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, Shutdown, SocketAddr, TcpListener, TcpStream};

use anyhow::{Context, Result};

/// Passes connections on until the process is killed, and prints a line for each: `<client> <server>`.
///
/// # Errors
///
/// When the address cannot be bound.
pub fn balance(listen: SocketAddr, servers: &[SocketAddr]) -> Result<()> {
    let listener = crate::wait_until("the address is free", std::time::Duration::from_secs(10), || {
        TcpListener::bind(listen).with_context(|| format!("listen on {listen}"))
    })?;
    let mut last: HashMap<IpAddr, usize> = HashMap::new();
    for client in listener.incoming() {
        // The client has closed the connection already.
        let Some((client, address)) = client.ok().and_then(|it| it.peer_addr().ok().map(|address| (it, address.ip())))
        else {
            continue;
        };
        // Who connects once to each of several balancers in turn should not always get the first server.
        let last = last.entry(address).or_insert_with(|| rand::random_range(0..servers.len()));
        // A server that does not answer is skipped, as after a failed health check.
        for place in (*last + 1..=*last + servers.len()).map(|place| place % servers.len()) {
            if let Ok(server) = TcpStream::connect(servers[place]) {
                println!("{address} {}", servers[place]);
                *last = place;
                join(client, server).with_context(|| format!("pass a connection of {address} on"))?;
                break;
            }
        }
    }
    Ok(())
}

/// Copies both ways, each in a thread of its own, until either end closes.
fn join(client: TcpStream, server: TcpStream) -> io::Result<()> {
    for (mut from, mut to) in [(client.try_clone()?, server.try_clone()?), (server, client)] {
        std::thread::spawn(move || {
            // Both ends are closed, however the copy ends.
            io::copy(&mut from, &mut to).ok();
            for end in [&from, &to] {
                end.shutdown(Shutdown::Both).ok();
            }
        });
    }
    Ok(())
}
