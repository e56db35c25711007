//! Pods and Services through Causeway, beside the kernel's own devices, kube-proxy, and on request an earlier release.
//!
//! The sides take turns. A ratio is the median of the ratios within the rounds. docs/performance.md says what bounds them.

mod clusters;
mod load;
mod many_peers;
mod peers;
mod pods;
mod rounds;
mod services;
mod wireguard;

use anyhow::Result;
use testbed::Cgroup;

fn main() -> Result<()> {
    if let Some(program) = std::env::var_os("WIREGUARD_GO") {
        return wireguard::compare(program.as_ref());
    }
    let (folder, cgroup) = (tempfile::tempdir()?, Cgroup::enter()?);
    let mut clusters = clusters::start(folder.path(), &cgroup)?;
    pods::compare(&mut clusters)?;
    services::compare(&mut clusters)?;
    clusters.into_iter().rev().try_for_each(|mesh| mesh.down().map(drop))
}
