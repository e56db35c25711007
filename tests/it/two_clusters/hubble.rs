//! Hubble on plain hosts, as `docs/install.md` describes it.

use anyhow::{Result, ensure};
use testbed::wait_until;

use crate::hosts::{Hosts, WITHIN};

/// The relay runs on a host that has joined, so it needs the certificates of both `up` and `join`.
pub(super) fn a_relay_reads_its_cluster_and_those_that_allow_it(hosts: &Hosts) -> Result<()> {
    let (a2, b1) = (hosts.host("a2")?, hosts.host("b1")?);
    let connected = |nodes: &str| {
        wait_until(&format!("the relay reads {nodes} nodes"), WITHIN, || {
            let status = a2.run("causeway hubble status")?;
            ensure!(status.contains(&format!("Connected Nodes: {nodes}")), "{status}");
            Ok(())
        })
    };
    b1.run("causeway hubble observe")?;
    // The relay trusts beta from the start: what keeps it out is that beta does not trust it.
    b1.run("cp /etc/causeway/pki/ca.crt /mnt/beta.crt")?;
    a2.run(
        "cp /etc/causeway/pki/ca.crt /mnt/alpha.crt
         sed -i '/^tls-hubble-server-ca-files/s|$|,/mnt/beta.crt|' /etc/causeway/hubble-relay.yaml
         systemctl enable --now causeway-hubble-relay",
    )?;
    connected("2/3")?;
    b1.run(
        "echo 'hubble-allow-clusters: alpha' >>/etc/causeway/agent.yaml
         echo 'hubble-tls-client-ca-files: /etc/causeway/pki/ca.crt,/mnt/alpha.crt' >>/etc/causeway/agent.yaml
         systemctl restart causeway-agent",
    )?;
    connected("3/3")?;
    a2.run("systemctl disable --now causeway-hubble-relay").map(drop)
}
