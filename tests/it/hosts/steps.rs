//! What the steps of tests on hosts share.

use anyhow::{Result, ensure};
use testbed::wait_until;

use super::{Host, Hosts, WITHIN};
use crate::steps::Steps;

/// A failure comes with the end of each host's logs.
pub(crate) fn on_hosts(start: fn() -> Result<Hosts>) -> Steps<'static, Hosts> {
    Steps::on(start).explained_by(print_logs)
}

pub(crate) fn print_logs(hosts: &Hosts) {
    for host in hosts.all() {
        let logs = host
            .run("exec 2>/dev/null; causeway status | grep ^Alarm || true; tail -n 15 /var/log/causeway-*.log || true");
        println!("{}:\n{}", host.name, logs.unwrap_or_default());
    }
}

/// Waits until the output of commands is as expected.
pub(crate) fn says(host: &Host, lines: &str, is_expected: impl Fn(&str) -> bool) -> Result<()> {
    wait_until(&format!("{lines} on {}", host.name), WITHIN, || {
        let printed = host.run(lines)?;
        ensure!(is_expected(&printed), "it prints:\n{printed}");
        Ok(())
    })
}

pub(crate) fn refuses(host: &Host, lines: &str, cause: &str) -> Result<()> {
    let said = host.fails(lines)?;
    ensure!(said.contains(cause), "{lines} should say {cause:?}: {said}");
    Ok(())
}
