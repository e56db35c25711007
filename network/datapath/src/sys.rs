//! Calls of bpf(2) that aya does not offer, the file system of pins, and all other unsafe code of this crate.
//!
//! Everything here works on bytes and file descriptors; `kernel` gives it the maps' meaning.

mod batch;
mod bpffs;
mod call;
mod link;
mod map;
mod namespace;
mod one_by_one;
mod program;
mod readable;
mod shared;
mod tcp_md5;

pub(crate) use batch::{delete_batch, dump, update_batch};
pub(crate) use bpffs::{ensure_bpffs, fault as bpffs_fault};
pub(crate) use link::{
    Hook, cgroup_link_create, has_tcx, link_create, link_detach, link_info, link_update, open_cgroup, xdp_link_create,
};
pub(crate) use map::{
    Existing, MapInfo, create_hash_of_maps, create_map, delete_elem, lookup_elem, lookup_per_cpu, map_by_id, map_info,
    update_elem, update_elem_if,
};
pub use namespace::netns_cookie;
pub use program::{TestRun, test_run, test_run_summed};
pub(crate) use program::{jiffies, load_classifier, load_xdp};
pub(crate) use readable::readable;
pub use readable::watch_network;
pub(crate) use shared::SharedWords;
pub use tcp_md5::set_tcp_md5;

pub(crate) use call::{object_get, object_pin};

/// Lifts the limit of locked memory, which maps count against before Linux 5.11. Without the right to do so the limit
/// stays, and creating a map may fail.
pub(crate) fn lift_memory_limit() {
    use nix::sys::resource::{RLIM_INFINITY, Resource, setrlimit};
    let _ = setrlimit(Resource::RLIMIT_MEMLOCK, RLIM_INFINITY, RLIM_INFINITY);
}
