//! Compares our kvstoremesh with Cilium's. Cilium's and the etcd servers are built from their Go modules.

use anyhow::{Result, bail};

use super::{binary, callgrind, record::Figure};
use crate::{peers, repo};

pub(super) fn run() -> Result<Vec<Figure>> {
    rows("")
}

/// Only the instructions of our mirror's start.
pub(super) fn instructions() -> Result<Vec<Figure>> {
    callgrind::install()?;
    rows("instructions")
}

fn rows(which: &str) -> Result<Vec<Figure>> {
    let (etcd, kvstoremesh) = ("etcd-3.6.16", "clustermesh-apiserver");
    let needed: &[&str] = if which.is_empty() { &[etcd, kvstoremesh] } else { &[etcd] };
    if peers::build_these(needed)? == peers::Peers::NoGo {
        bail!("the peers are Cilium's kvstoremesh and etcd 3.6, which are built with Go 1.27");
    }
    let variables = [
        ("CAUSEWAY_BENCH_CAUSEWAY", repo::target().join("release/causeway")),
        ("CAUSEWAY_BENCH_ETCD", peers::binary(etcd)),
        ("CAUSEWAY_BENCH_KVSTOREMESH", peers::binary(kvstoremesh)),
        ("CAUSEWAY_BENCH_ROWS", which.into()),
    ];
    binary::run_with("mesh", &variables)
}
