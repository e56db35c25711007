//! Compares the control plane with Cilium's own Go packages, and measures the cost of one change.

use anyhow::{Result, bail};

use super::{binary, one_more, record::Figure};
use crate::{peers, repo};

pub(super) fn run() -> Result<Vec<Figure>> {
    if peers::build()? == peers::Peers::NoGo {
        bail!("the peers are Cilium's packages and etcd 3.6, which are built with Go 1.27");
    }
    let variables = [
        ("CAUSEWAY_BENCH_CAUSEWAY", repo::target().join("release/causeway")),
        ("CAUSEWAY_BENCH_ETCD", peers::binary("etcd-3.6.16")),
        ("CAUSEWAY_BENCH_CILIUM", peers::binary("interop-cilium")),
    ];
    let mut figures = binary::run_with("control", &variables)?;
    figures.extend(one_more::run()?);
    Ok(figures)
}
