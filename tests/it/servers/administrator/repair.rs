//! Brings three servers back, by the commands of the manual.

use std::time::Duration;

use anyhow::{Context, Result};
use testbed::wait_until;

use super::site::{DATA, SERVERS, SNAPSHOT, Site};
use crate::hosts::WITHIN;

/// In this time, members that can elect a leader have done so.
const ELECTION: Duration = Duration::from_secs(8);

pub(super) fn by_the_manual(site: &mut Site<'_>) -> Result<()> {
    for server in site.running() {
        site.host(server)?.run(&format!(
            "rm -f {DATA}/ballast
             if test -e /etc/ld.so.preload; then
                 rm /etc/ld.so.preload; systemctl try-restart causeway-{{store,join,operator,agent}} || true
             fi"
        ))?;
    }
    let first = match working(site) {
        Some(server) => server,
        None => recover(site)?,
    };
    let (host, address) = (site.host(first)?, site.address(first));
    println!("the store works on {}", SERVERS[first]);
    host.run("causeway kvstore alarm disarm")?;
    // A member that does not answer would count against the majority, once the next one is added.
    for server in (0..SERVERS.len()).filter(|server| site.servers[*server].is_lost) {
        host.run(&format!("causeway kvstore member remove {} || true", SERVERS[server]))?;
        replace_machine(site, server)?;
        wait_until("its node is removed", WITHIN, || {
            host.run(&format!("causeway node remove {} --force || ! causeway node list | grep /{0}", SERVERS[server]))
        })?;
    }
    for server in (0..SERVERS.len()).filter(|server| *server != first) {
        let command = format!("causeway join --server {} {address} {}", site.address_flag(server), site.token);
        let said = match site.host(server)?.run(&command) {
            Err(refusal) if refusal.to_string().contains("To give them up, repeat the command with --force") => {
                site.owed.clear();
                site.host(server)?.run(&format!("{command} --force"))?
            }
            said => said?,
        };
        println!("{said}");
    }
    if site.servers.iter().any(|server| server.has_moved) {
        site.hosts.host("a4")?.run(&host.run("causeway up 2>/dev/null")?)?;
    }
    Ok(())
}

/// A server whose store works.
fn working(site: &Site<'_>) -> Option<usize> {
    let began = std::time::Instant::now();
    loop {
        let found = site.views().iter().position(Option::is_some);
        if found.is_some() || began.elapsed() > ELECTION {
            return found;
        }
        std::thread::sleep(Duration::from_millis(200));
    }
}

/// The command refuses on all but the best server. A snapshot is the last resort.
fn recover(site: &mut Site<'_>) -> Result<usize> {
    for flags in [String::new(), format!("--snapshot {SNAPSHOT}")] {
        for server in site.running() {
            if site.recover(server, &flags)? {
                return Ok(server);
            }
        }
    }
    None.context("no server can recover the store")
}

/// A new machine with the name and address of the lost one.
fn replace_machine(site: &Site<'_>, server: usize) -> Result<()> {
    let host = site.host(server)?;
    host.run(&format!(
        "rm -rf /etc/ld.so.preload /etc/causeway /var/lib/causeway {DATA}/* /etc/systemd/system/multi-user.target.wants/causeway*
         cp -a /srv/new /etc/causeway; ip link set eth0 up; ip route replace default via 192.168.50.1"
    ))?;
    host.reboot()
}
