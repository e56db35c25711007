//! Services for the node's own processes: the programs at a cgroup, and the sockets whose backend has gone.

use crate::{
    Error, MapId, addr, dump,
    kernel::{Kernel, Pinned},
    pins, plan, sys,
};
use ebpf_abi::{Plain, SocketKey};
use model::{L3n4Addr, Protocol};
use std::{
    collections::BTreeSet,
    fs, io,
    os::fd::OwnedFd,
    path::{Path, PathBuf},
    sync::Arc,
};

/// The programs with their `enum bpf_attach_type`. Those that undo a translation are attached first.
pub(crate) const PROGRAMS: [(&str, u32); 8] = [
    ("recvmsg4", 19),
    ("recvmsg6", 20),
    ("getpeername4", 29),
    ("getpeername6", 30),
    ("connect4", 10),
    ("connect6", 11),
    ("sendmsg4", 14),
    ("sendmsg6", 15),
];

/// Dropping it detaches nothing.
#[derive(Clone)]
pub struct SocketLb {
    pub(crate) root: PathBuf,
    /// In the order of [`PROGRAMS`].
    pub(crate) programs: Vec<Arc<OwnedFd>>,
}

/// Detaches the programs of any process.
pub(crate) fn detach(root: &Path) -> Result<(), Error> {
    let path = pins::sockets(root);
    let removed = pins::entries(&path).and_then(|pins| pins.iter().try_for_each(|pin| pins::remove_link(pin)));
    removed.map_err(|source| Error::Remove { path, source })
}

impl SocketLb {
    /// Serves the processes in and below a cgroup, in place of the programs of an earlier process.
    ///
    /// # Errors
    /// [`Error::Cgroup`].
    pub fn attach(&self, cgroup: &Path) -> Result<(), Error> {
        self.try_attach(cgroup).map_err(|source| Error::Cgroup { path: cgroup.to_owned(), source })
    }

    /// Makes these the [cookies](crate::netns_cookie) of the pods that are served.
    ///
    /// # Errors
    /// What the kernel refuses.
    pub fn set_pods(&self, cookies: impl Iterator<Item = u64>) -> Result<(), Error> {
        let rows = cookies.map(|cookie| (cookie.as_bytes().to_vec(), addr::MEMBER.to_vec()));
        Ok(plan::replace(&mut Pinned::new(&self.root), MapId::PodNamespaces, &rows.collect())?)
    }

    /// Whether the programs of any process are attached.
    #[must_use]
    pub fn is_attached(&self) -> bool {
        pins::entries(&pins::sockets(&self.root)).is_ok_and(|pins| !pins.is_empty())
    }

    fn try_attach(&self, cgroup: &Path) -> io::Result<()> {
        let directory = sys::open_cgroup(cgroup)?;
        fs::create_dir_all(pins::sockets(&self.root))?;
        for ((name, attach_type), program) in PROGRAMS.into_iter().zip(&self.programs) {
            // For a moment both run. The second finds nothing left to translate.
            let link = sys::cgroup_link_create(program, &directory, attach_type)?;
            let pin = pins::sockets(&self.root).join(name);
            pins::remove_link(&pin)?;
            sys::object_pin(&link, &pin)?;
        }
        Ok(())
    }

    /// Aborts the connected UDP sockets whose backend is gone, which would otherwise send there for ever. Returns how many.
    ///
    /// # Errors
    /// What the kernel refuses.
    pub fn abort_orphans(&self) -> Result<usize, Error> {
        let mut kernel = Pinned::new(&self.root);
        let mut balanced = Vec::new();
        for socket in netlink::connected_udp_sockets().map_err(Error::Sockets)? {
            let (addr, port) = (addr::widen(socket.peer.ip()), socket.peer.port().to_be());
            let key = SocketKey { cookie: socket.cookie, addr, port, pad: [0; 3] };
            balanced.extend(kernel.lookup(MapId::Sockets, key.as_bytes())?.map(|_| socket));
        }
        if !balanced.is_empty() {
            let backends: BTreeSet<L3n4Addr> = dump::backends(&mut kernel)?.into_iter().map(|row| row.addr).collect();
            balanced.retain(|socket| {
                !backends.contains(&L3n4Addr::new(socket.peer.ip(), socket.peer.port(), Protocol::Udp))
            });
        }
        balanced.iter().try_for_each(netlink::ConnectedSocket::abort).map_err(Error::Sockets)?;
        Ok(balanced.len())
    }
}
