//! The three commands on hosts with the package, where each host is a user of the store with limited rights.

use anyhow::Result;
use testbed::wait_until;

use super::has;
use crate::hosts::{Hosts, WITHIN};

pub(super) fn check() -> Result<()> {
    let hosts = Hosts::with_package(&[("a1", 31), ("a2", 32), ("b1", 33)])?;
    let (a1, a2, b1) = (hosts.host("a1")?, hosts.host("a2")?, hosts.host("b1")?);
    a1.run("causeway up --cluster-name alpha | grep '^causeway join' >/mnt/join")?;
    a2.run("sh /mnt/join")?;
    b1.run("causeway up --cluster-name beta")?;
    for (host, other, name) in [(a1, b1, "beta"), (b1, a1, "alpha")] {
        host.run(&format!("causeway clustermesh enable; causeway clustermesh access {name} >/mnt/access"))?;
        other.run("causeway clustermesh connect /mnt/access")?;
    }
    let is_healthy = || {
        wait_until("the doctor finds nothing", WITHIN, || {
            has(&a2.run("causeway doctor")?, &["nodes asked: 2, paths probed: 4"])
        })
    };
    is_healthy()?;
    has(&a2.run("causeway clustermesh status --all-nodes --wait")?, &["Nodes: 2/2"])?;

    b1.run("causeway connectivity serve >/mnt/served 2>&1 &")?;
    let test = "causeway connectivity test --multi-cluster beta --test '^no-policies$' \
                 --test to-fqdns --test clustermesh-policy";
    println!("{}", wait_until("the test passes", WITHIN, || a2.run(test))?);

    b1.run("causeway clustermesh access --revoke alpha")?;
    let parts = ["error: user: alpha -> beta, on a1, a2", "fix: causeway clustermesh access alpha > beta.yaml"];
    wait_until("the doctor finds it", WITHIN, || has(&a2.fails("causeway doctor")?, &parts))?;
    b1.run("cd /mnt; causeway clustermesh access alpha > beta.yaml")?;
    a2.run("cd /mnt; causeway clustermesh connect beta.yaml")?;
    is_healthy()?;

    a2.run("echo 'net.ipv4.conf.*.rp_filter = 1' >/etc/sysctl.d/zz-strict.conf")?;
    has(&a1.run("causeway doctor")?, &["warning: rp-filter: alpha -> alpha, on a2 /etc/sysctl.d/zz-strict.conf"])
}
