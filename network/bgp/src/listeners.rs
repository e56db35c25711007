//! Accepts the connections of peers whose instance has a `localPort`, and closes all others.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use socket2::{Domain, Socket, Type};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::peer::{Address, Afi, Peer};

#[derive(Clone)]
pub(crate) struct Passive {
    pub(crate) peer: Arc<Peer>,
    pub(crate) session: mpsc::Sender<TcpStream>,
}

#[derive(Default)]
pub(crate) struct Listeners {
    /// `None` after a failure.
    served: Option<Vec<Passive>>,
    tasks: JoinSet<()>,
}

impl Listeners {
    pub(crate) async fn update(&mut self, peers: Vec<Passive>) -> Result<(), String> {
        let is_same = |known: &Vec<Passive>| {
            known.len() == peers.len()
                && known.iter().zip(&peers).all(|(one, other)| one.session.same_channel(&other.session))
        };
        if self.served.as_ref().is_some_and(is_same) {
            return Ok(());
        }
        self.tasks.shutdown().await;
        let mut by_socket = BTreeMap::<_, Vec<_>>::new();
        for passive in &peers {
            let at = SocketAddr::new(
                Afi::of(passive.peer.address.ip).unspecified(),
                passive.peer.listen_port.unwrap_or_default(),
            );
            by_socket.entry(at).or_default().push(passive.clone());
        }
        let mut result = Ok(());
        for (at, peers) in by_socket {
            match listen(at, &peers) {
                Ok(listener) => drop(self.tasks.spawn(accept(listener, peers))),
                Err(error) => {
                    result = Err(format!("cannot accept BGP connections at the localPort {}: {error}", at.port()))
                }
            }
        }
        self.served = result.is_ok().then_some(peers);
        result
    }
}

fn listen(at: SocketAddr, peers: &[Passive]) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(at), Type::STREAM.nonblocking(), None)?;
    if at.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    for Passive { peer, .. } in peers {
        peer.password.iter().try_for_each(|password| datapath::set_tcp_md5(&socket, peer.address.ip, &password.0))?;
    }
    socket.set_reuse_address(true)?;
    socket.bind(&at.into())?;
    socket.listen(16)?;
    TcpListener::from_std(socket.into())
}

async fn accept(listener: TcpListener, peers: Vec<Passive>) {
    loop {
        match listener.accept().await {
            Ok((stream, from)) => {
                let passive = peers.iter().find(|it| it.peer.address == Address::of(from));
                passive.map(|it| it.session.try_send(stream));
            }
            // No file descriptor is left.
            Err(_) => runtime::sleep(Duration::from_secs(1)).await,
        }
    }
}
