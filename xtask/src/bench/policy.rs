//! `policy`: one identity more beside Cilium's selector cache, many policies at the start, and one changed policy.

use anyhow::{Result, bail};

use super::{binary, record::Figure};
use crate::peers;

pub(super) fn run() -> Result<Vec<Figure>> {
    if peers::build_these(&["interop-cilium"])? == peers::Peers::NoGo {
        bail!("the peer is Cilium's policy package, which is built with Go 1.27");
    }
    binary::run_with("policy", &[("CAUSEWAY_BENCH_CILIUM", peers::binary("interop-cilium"))])
}
