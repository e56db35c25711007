//! Identity numbers that were given out after the snapshot.

use anyhow::{Context, Result, ensure};

use crate::hosts::steps::says;
use crate::hosts::{Host, Hosts};
use crate::servers::add_pod;

/// Apps whose labels prefer the same number.
const ADMIN: &str = "admin-1";
const GUEST: &str = "guest-399";
const MASTER_KEYS: &str = "cilium/state/identities/v1/id";

/// Regression: the snapshot or the new machine gave the guest's number to the admin, so policies took one for the other.
pub(super) fn a_running_pod_shares_its_number_with_no_other_labels(hosts: &Hosts) -> Result<()> {
    let (a1, a4, b1) = (hosts.host("a1")?, hosts.host("a4")?, hosts.host("b1")?);
    let number = start(a1, ADMIN)?;
    // The last command stands in for the operator, which takes most of an hour to free a number.
    a1.run(&format!(
        "cd /mnt; tar -C / -cf etc.tar etc/causeway; causeway kvstore snapshot save store.snapshot
         causeway endpoint delete {ADMIN}; causeway kvstore delete {MASTER_KEYS}/{number}"
    ))?;
    says(a4, "causeway identity list", |identities| !identities.contains(ADMIN))?;
    ensure!(start(a4, GUEST)? == number, "control: the two apps no longer prefer the same number");
    a1.lose()?;
    b1.run("cd /mnt; tar -C / -xf etc.tar; causeway recover --snapshot store.snapshot --address 192.168.50.35 >log")?;
    let known = b1.run("causeway identity list")?;
    ensure!(!known.contains(ADMIN), "the snapshot's identity is back: {known}");
    ensure!(start(b1, ADMIN)? != number, "the admin has the guest's number");

    // Any host that returns reserves all numbers that it knows.
    a4.run("$(head -1 /mnt/log)")?;
    says(b1, "causeway kvstore get causeway/v1/alpha/identity/reserved", |reserved| reserved.contains(&number))?;
    says(b1, &format!("causeway kvstore get {MASTER_KEYS}/{number} || true"), |labels| labels.contains(GUEST))?;

    // Regression: the next restore dropped the numbers of hosts that had been away for longer than their lease.
    b1.run(
        "cd /mnt; key=causeway/v1/alpha/identity/reserved
         causeway kvstore set --key $key --value 11; causeway kvstore snapshot save second.snapshot
         causeway kvstore set --key $key --value 12; causeway recover --snapshot second.snapshot --force
         causeway kvstore get $key | grep ' 11 12 '",
    )
    .map(drop)
}

/// Starts a pod, and returns its identity.
fn start(host: &Host, app: &str) -> Result<String> {
    host.run(&add_pod(app))?;
    let row = host.run(&format!("causeway kvstore get --recursive {MASTER_KEYS}/ | grep app={app}"))?;
    let key = row.split(' ').next().and_then(|key| key.rsplit('/').next());
    key.map(str::to_owned).with_context(|| format!("no key in {row}"))
}
