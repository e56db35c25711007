//! Tests that are a row of steps on the same hosts.

use std::time::Instant;

use anyhow::{Result, ensure};
use testbed::wait_until;

use super::{Host, Hosts, WITHIN};

pub(crate) type Step = (&'static str, fn(&Hosts) -> Result<()>);

/// Panics at the first step that fails, with the end of each host's logs.
pub(crate) fn run(test: &str, start: fn() -> Result<Hosts>, steps: &[Step]) {
    let Some(_machine) = crate::lock_machine(test) else { return };
    let hosts = start().expect("the hosts start");
    for (name, step) in steps {
        let began = Instant::now();
        if let Err(error) = step(&hosts) {
            for host in hosts.all() {
                let logs = host.run("tail -n 15 /var/log/causeway-*.log; true");
                println!("{}:\n{}", host.name, logs.unwrap_or_default());
            }
            panic!("{name}: {error:#}");
        }
        println!("{name}: {:.1} s", began.elapsed().as_secs_f64());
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
