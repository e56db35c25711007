//! `scale`: a cluster of 5,000 nodes on our store and on etcd 3.7, and then the other figures that grow with a cluster or a mesh.

use anyhow::{Result, bail};

use super::{binary, mesh, one_more, policy, record::Figure};
use crate::{peers, repo};

pub(super) fn run() -> Result<Vec<Figure>> {
    let mut figures = large_cluster()?;
    // The variable chooses among the rows of the large cluster.
    if std::env::var_os("CAUSEWAY_BENCH_ROWS").is_none() {
        let others =
            [|| binary::run("clusters"), mesh::instructions, one_more::run, policy::run, || binary::run("cni")];
        for run in others {
            figures.extend(run()?);
        }
    }
    Ok(figures)
}

fn large_cluster() -> Result<Vec<Figure>> {
    if peers::build_these(&["etcd-3.7"])? == peers::Peers::NoGo {
        bail!("the peer is etcd 3.7, which is built with Go 1.27");
    }
    // The test bed starts the first `etcd` of the search path.
    let folder = repo::target().join("bench/etcd-3.7");
    std::fs::create_dir_all(&folder)?;
    std::fs::copy(peers::binary("etcd-3.7"), folder.join("etcd"))?;
    let path = std::env::var_os("PATH").unwrap_or_default();
    let path = std::env::join_paths([folder].into_iter().chain(std::env::split_paths(&path)))?;
    binary::run_with("scale", &[("PATH", path.into())])
}
