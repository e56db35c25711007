//! What some tests need beyond our binaries and Debian's packages. It decides whether they belong to `cargo xtask test`
//! or to `--peers`, and what is installed and built before they run.

use self::Need::{Browser, Debian, Go, Kernels, Kubernetes, Machine, Nodes, Release, Released, SlowGo};

/// Something that is prepared only for the tests that need it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Need {
    /// Routers, container runtimes or etcd from Debian's packages, which the test judges us by.
    Debian,
    /// kube-apiserver, kube-proxy, CoreDNS or Helm.
    Kubernetes,
    /// Programs and files from Go modules.
    Go,
    /// Those that take minutes to build. This and the next five are prepared only with `--long`.
    SlowGo,
    /// An optimised build of our binaries.
    Release,
    /// The packages of earlier releases.
    Released,
    /// The programs of real Kubernetes nodes, and images of today and of those releases.
    Nodes,
    /// Older kernels and an emulator.
    Kernels,
    Browser,
    /// The whole machine: the test measures time or memory, or counts what the kernel has. It also goes before
    /// processes that are no tests.
    Machine,
}

/// Each entry is the beginning of the names of tests in `tests/it/`, or of a binary's job and a test in it.
const NEEDS: &[(&str, &[Need])] = &[
    ("certificates::an_authority_is_rotated_while_a_stock_peer", &[Go]),
    ("chart::", &[Kubernetes]),
    ("chart::the_whole_values_file_of_cilium", &[Go]),
    ("hostile::a_hundred", &[Machine, Release]),
    ("hubble::ciliums_command", &[SlowGo]),
    ("interop::", &[Go]),
    ("interop::exported::stock_", &[SlowGo]),
    ("interop::migration::crd_mode::", &[SlowGo]),
    ("interop::mirror::", &[SlowGo]),
    ("interop::plain_hosts::", &[SlowGo]),
    ("kubernetes::", &[SlowGo]),
    ("kubernetes_api::", &[Kubernetes]),
    ("kubernetes_api::many_routes", &[Go]),
    ("kubernetes_api::the_operator_serves_gateways", &[Go]),
    ("kubernetes_api::the_operator_writes_the_status_of_gateways", &[Go]),
    ("kvstoremesh::ours::", &[SlowGo]),
    ("kvstoremesh::stock_", &[SlowGo]),
    ("leftovers::", &[Machine]),
    ("plain_hosts::objects_names_and_containers", &[Debian]),
    ("reconnects::", &[Machine]),
    ("released::hosts::write::", &[Machine, Released]),
    ("robustness::", &[Go]),
    ("servers::own_etcd::", &[Debian]),
    ("traffic::beside_the_real_kube_proxy", &[Kubernetes]),
    ("traffic::bgp::", &[Debian]),
    ("traffic::bgp::clients_behind_three_routers", &[Kubernetes]),
    ("upgrade::", &[Machine, Released]),
    ("upgrade::kubernetes::", &[Nodes]),
    ("cli/policy-check (test proof) agreement::cilium_", &[Go]),
    ("cli/policy-check (test proof) differences::", &[Go]),
    ("clustermesh-apiserver (test it) replay::ciliums_", &[Go]),
    ("hubble/web (test web) browser::", &[Browser, Machine]),
    ("kvstore/server (test differential) ", &[Go]),
    ("kvstore/server (test edge) alarms::what_is_damaged", &[Go]),
    ("kvstore/server (test edge) concurrency::", &[Go]),
    ("kvstore/server (test edge) downgrade::", &[Go]),
    ("kvstore/server (test edge) gateway::json_is_answered_as_by_etcd", &[Go]),
    ("kvstore/server (test edge) stock::", &[Go]),
    ("network/datapath (test kernel) older::the_datapath_works", &[Kernels]),
    ("operator (test it) stock::", &[SlowGo]),
];

impl Need {
    /// Whether a test with this need belongs to `--peers`.
    pub(super) fn is_peer(self) -> bool {
        matches!(self, Debian | Kubernetes | Go | SlowGo | Nodes | Browser)
    }
}

/// The needs of a test, by its name as in [`NEEDS`].
pub(super) fn of(test: &str) -> impl Iterator<Item = Need> {
    NEEDS.iter().filter(move |(start, _)| test.starts_with(start)).flat_map(|(_, needs)| needs.iter().copied())
}

/// The entries that name none of these tests.
pub(super) fn unused(tests: &[String]) -> impl Iterator<Item = &'static str> {
    NEEDS.iter().map(|(start, _)| *start).filter(|start| !tests.iter().any(|test| test.starts_with(start)))
}
