//! Compares the embedded store with etcd 3.6, and three members of it with three of etcd 3.7. etcd is built from its Go module, ours is a release build.

use anyhow::{Result, bail};

use super::{binary, record::Figure};
use crate::{peers, repo};

pub(super) fn run() -> Result<Vec<Figure>> {
    if peers::build_these(&["etcd-3.6.16", "etcd-3.7"])? == peers::Peers::NoGo {
        bail!("the peer is etcd 3.6, which is built with Go 1.27");
    }
    let ours = repo::target().join("release/causeway");
    let variables = [
        ("CAUSEWAY_BENCH_CAUSEWAY", ours),
        ("CAUSEWAY_BENCH_ETCD", peers::binary("etcd-3.6.16")),
        ("CAUSEWAY_BENCH_ETCD_MEMBERS", peers::binary("etcd-3.7")),
    ];
    binary::run_with("store", &variables)
}
