//! Services for the node's own processes: a socket that names a frontend gets a backend, and still sees the frontend.
//!
//! The programs are attached to a cgroup, but act only in the node's network namespace, and as an option in those of its pods.
//! Unlike the other hooks these can be preempted: they use no scratch space.

use crate::{
    envoy_config, event,
    family::{Family, V4, V6},
    family_maps::FamilyMaps,
    globals::{BALANCES_POD_SOCKETS, NETNS_COOKIE, REFUSES_ENVOY_LOOPS, REPLACES_KUBE_PROXY},
    ipcache,
    maps::{POD_NAMESPACES, SOCKETS},
    packet::{TCP, UDP},
    select,
};
use aya_ebpf::{
    bindings::bpf_sock_addr,
    helpers::generated::{bpf_get_netns_cookie, bpf_get_socket_cookie},
    macros::cgroup_sock_addr,
    programs::SockAddrContext,
};
use core::ptr::{null_mut, read_volatile, write_volatile};
use ebpf_abi::{
    Addr6, CtKey, Mark, ReverseNat, ServiceEntry, ServiceFlags, ServiceKey, ServiceScope, SocketKey, reserved,
};

const ALLOW: i32 = 1;
/// The system call fails with EPERM.
const DENY: i32 = 0;

macro_rules! programs {
    ($($name:ident: $function:ident::<$family:ty>;)*) => {$(
        #[cgroup_sock_addr($name)]
        pub fn $name(context: SockAddrContext) -> i32 {
            let call = Call(context.sock_addr);
            let is_of_node = call.is_of_node();
            if is_of_node || call.is_connection_of_pod() { $function::<$family>(call, is_of_node) } else { ALLOW }
        }
    )*};
}
programs! {
    connect4: to_backend::<V4>;
    connect6: to_backend::<V6>;
    sendmsg4: to_backend::<V4>;
    sendmsg6: to_backend::<V6>;
    recvmsg4: to_frontend::<V4>;
    recvmsg6: to_frontend::<V6>;
    getpeername4: to_frontend::<V4>;
    getpeername6: to_frontend::<V6>;
}

/// `S` is the family of the socket. One of IPv6 can name an IPv4 address.
#[inline(always)]
fn to_backend<S: Family>(call: Call, is_of_node: bool) -> i32 {
    let addr = call.addr::<S>();
    if V6::equal(addr, V4::widen(addr[3])) {
        balance::<S, V4>(call, addr[3], is_of_node)
    } else {
        balance::<S, V6>(call, addr, is_of_node)
    }
}

#[inline(always)]
fn balance<S: Family, F: FamilyMaps>(call: Call, addr: F::Addr, is_of_node: bool) -> i32 {
    let Some(proto) = call.protocol() else { return ALLOW };
    let mut key = ServiceKey { addr, port: call.port(), slot: 0, proto, scope: ServiceScope::CLUSTER, pad: 0 };
    // SAFETY: the value is copied at once.
    let Some(service) = unsafe { F::services().get(&key) }.copied() else { return ALLOW };
    if !is_of_node {
        balance_for_pod::<S, F>(call, &mut key, &service);
        return ALLOW;
    }
    if REPLACES_KUBE_PROXY.load() == 0 && service.flags & ServiceFlags::BESIDE_KUBE_PROXY == 0 {
        return ALLOW;
    }
    if service.flags & ServiceFlags::EXCLUDES_NODE != 0 {
        return DENY;
    }
    // Otherwise whoever may create a Service could intercept the node's connections to any address (CVE-2020-8554).
    if service.flags & ServiceFlags::EXTERNAL_IP != 0 && ipcache::resolve::<F>(&key.addr).identity != reserved::HOST {
        return ALLOW;
    }
    let cookie = call.cookie();
    // All datagrams of a socket go to one backend. Multiplied, because cookies are consecutive.
    let draw = if proto == TCP { select::random() } else { (cookie as u32).wrapping_mul(0x9e37_79b1) >> 16 };
    let id = select::backend::<F>(&mut key, &service, &F::router(), draw);
    // SAFETY: as above.
    let Some(backend) = unsafe { F::backends().get(id) }.copied() else {
        if event::is_monitored() {
            report::<F>(&key, F::router(), 0);
        }
        // Nobody listens on port 0, so the connection is refused. Only Linux 5.18 could choose the error itself.
        call.set_peer::<S>(F::widen(F::router()), 0);
        return if proto == TCP { ALLOW } else { DENY };
    };
    // A backend with the address of a listener would make Envoy connect to itself until it has no descriptors left.
    if REFUSES_ENVOY_LOOPS.load() != 0 && call.mark().is_upstream() && envoy_config::is_own_address::<F>(&backend.addr)
    {
        return DENY;
    }
    let port = envoy_config::port_for_node::<F>(&backend.addr, backend.port);
    let socket = SocketKey { cookie, addr: F::widen(backend.addr), port, pad: [0; 3] };
    // Only the first of a socket's datagrams is reported.
    if event::is_monitored() && (proto == TCP || SOCKETS.get_ptr(&socket).is_none()) {
        report::<F>(&key, backend.addr, port);
    }
    if redirect::<S, F>(call, &socket, &key) { ALLOW } else { DENY }
}

/// Whatever depends on the client's address is left to `lxc_in`, as are refusals and the listeners of Envoy.
#[inline(always)]
fn balance_for_pod<S: Family, F: FamilyMaps>(call: Call, key: &mut ServiceKey<F::Addr>, service: &ServiceEntry) {
    const BY_CLIENT: u16 = ServiceFlags::SOURCE_RANGES | ServiceFlags::SKIPS_CLIENTS | ServiceFlags::NODE_ONLY;
    if service.flags & BY_CLIENT == 0
        && service.affinity_secs().is_none()
        && let Some(id) = select::by_draw::<F>(key, service, select::random())
        // SAFETY: the value is copied at once.
        && let Some(backend) = unsafe { F::backends().get(id) }.copied()
        && !envoy_config::is_own_address::<F>(&backend.addr)
    {
        let socket = SocketKey { cookie: call.cookie(), addr: F::widen(backend.addr), port: backend.port, pad: [0; 3] };
        redirect::<S, F>(call, &socket, key);
    }
}

/// Gives the socket its backend, if its frontend can be remembered.
#[inline(always)]
fn redirect<S: Family, F: Family>(call: Call, socket: &SocketKey, frontend: &ServiceKey<F::Addr>) -> bool {
    let frontend = ReverseNat { addr: F::widen(frontend.addr), port: frontend.port, pad: 0 };
    SOCKETS.insert(socket, &frontend, 0).map(|()| call.set_peer::<S>(socket.addr, socket.port)).is_ok()
}

/// The socket has no address of its own yet, so the event has the router's, which names the node.
#[inline(always)]
fn report<F: FamilyMaps>(frontend: &ServiceKey<F::Addr>, backend: F::Addr, port: u16) {
    let (daddr, saddr, dport, proto) = (frontend.addr, F::router(), frontend.port, frontend.proto);
    let before = CtKey { daddr, saddr, dport, sport: 0, proto, scope: 0, rev_nat: 0 };
    event::translated_at_socket::<F>(&before, &CtKey { daddr: backend, dport: port, ..before });
}

#[inline(always)]
fn to_frontend<S: Family>(call: Call, _is_of_node: bool) -> i32 {
    let socket = SocketKey { cookie: call.cookie(), addr: call.addr::<S>(), port: call.port(), pad: [0; 3] };
    // SAFETY: the value is copied at once.
    if let Some(frontend) = unsafe { SOCKETS.get(&socket) } {
        call.set_peer::<S>(frontend.addr, frontend.port);
    }
    ALLOW
}

/// A system call with a peer's address. Accesses are volatile for the same reason as those of a packet's fields.
#[derive(Clone, Copy)]
struct Call(*mut bpf_sock_addr);

impl Call {
    #[inline(always)]
    fn is_of_node(self) -> bool {
        // SAFETY: the helper takes the context, or null for the first namespace.
        unsafe {
            let node = if NETNS_COOKIE.load() == 0 { bpf_get_netns_cookie(null_mut()) } else { NETNS_COOKIE.load() };
            bpf_get_netns_cookie(self.0.cast()) == node
        }
    }

    /// Datagrams of pods are always served per packet, so that they move on when their backend is gone.
    #[inline(always)]
    fn is_connection_of_pod(self) -> bool {
        // SAFETY: the helper takes the context.
        BALANCES_POD_SOCKETS.load() != 0
            && self.protocol() == Some(TCP)
            && POD_NAMESPACES.get_ptr(unsafe { bpf_get_netns_cookie(self.0.cast()) }).is_some()
    }

    #[inline(always)]
    fn mark(self) -> Mark {
        // SAFETY: as in `protocol`; these calls always have a socket.
        Mark(unsafe { read_volatile(&raw const (*read_volatile(&raw const (*self.0).__bindgen_anon_1.sk)).mark) })
    }

    #[inline(always)]
    fn cookie(self) -> u64 {
        // SAFETY: the helper takes the context.
        unsafe { bpf_get_socket_cookie(self.0.cast()) }
    }

    #[inline(always)]
    fn protocol(self) -> Option<u8> {
        // SAFETY: the kernel passes a valid context; the verifier checks offset and size.
        let protocol = unsafe { read_volatile(&raw const (*self.0).protocol) };
        (protocol == TCP.into() || protocol == UDP.into()).then_some(protocol as u8)
    }

    #[inline(always)]
    fn port(self) -> u16 {
        // SAFETY: as in `protocol`.
        unsafe { read_volatile(&raw const (*self.0).user_port) as u16 }
    }

    #[inline(always)]
    fn addr<S: Family>(self) -> Addr6 {
        // SAFETY: as in `protocol`.
        unsafe {
            let word = |index: usize| read_volatile(&raw const (*self.0).user_ip6[index]);
            if S::V6 {
                [word(0), word(1), word(2), word(3)]
            } else {
                V4::widen(read_volatile(&raw const (*self.0).user_ip4))
            }
        }
    }

    #[inline(always)]
    fn set_peer<S: Family>(self, addr: Addr6, port: u16) {
        // SAFETY: as in `protocol`; these fields are writable.
        unsafe {
            if S::V6 {
                (0..4).for_each(|index| write_volatile(&raw mut (*self.0).user_ip6[index], addr[index]));
            } else {
                write_volatile(&raw mut (*self.0).user_ip4, addr[3]);
            }
            write_volatile(&raw mut (*self.0).user_port, port.into());
        }
    }
}
