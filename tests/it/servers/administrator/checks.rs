//! What must hold while the servers are broken, and after their repair.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use testbed::wait_until;

use super::super::{add_pod, has_voters};
use super::site::{SERVERS, Site};
use crate::hosts::WITHIN;
use crate::hosts::steps::says;

/// For the hosts to start, and for a status to follow a change.
const SETTLE: Duration = Duration::from_secs(20);

/// At most one store works, and a host says OK only if all voters of that one do.
pub(super) fn no_status_lies(site: &Site<'_>) -> Result<()> {
    let hosts = site.running().into_iter().map(|server| SERVERS[server]).chain(["a4"]);
    let hosts = hosts.map(|name| site.hosts.host(name)).collect::<Result<Vec<_>>>()?;
    // Before that, no agent has read the store.
    std::thread::sleep(Duration::from_secs(4));
    wait_until("one store works at most, and no status lies", SETTLE, || {
        let lists = std::thread::scope(|scope| {
            let ask = "causeway status --brief >/dev/null 2>&1; timeout 5 causeway kvstore member list || echo none";
            let asking: Vec<_> = hosts.iter().map(|host| scope.spawn(|| host.run(ask).ok())).collect();
            Vec::from_iter(asking.into_iter().map(|thread| thread.join().expect("it does not panic")))
        });
        let views = site.views();
        let working: Vec<_> = views.iter().flatten().collect();
        ensure!(working.windows(2).all(|pair| pair[0] == pair[1]), "members differ: {views:?}");
        for (host, list) in hosts.iter().zip(lists) {
            let Some(list) = list else { continue };
            let votes =
                |name| list.lines().any(|line| line.contains(&format!(", {name}, ")) && line.ends_with("false"));
            let lacks_voter = SERVERS.iter().zip(&views).any(|(name, view)| votes(name) && view.is_none());
            ensure!(!working.is_empty() && !lacks_voter, "{} says OK with\n{list}and {views:?}", host.name);
        }
        Ok(())
    })
}

pub(super) fn all_is_well(site: &mut Site<'_>) -> Result<()> {
    for host in site.hosts.all() {
        has_voters(host, &SERVERS)?;
        says(host, "causeway status --brief || true", |brief| brief.trim() == "OK")?;
    }
    let keys = wait_until("all members have one history", WITHIN, || {
        let [a, b, c] = site.views();
        ensure!(a == b && b == c, "{a:?}\n{b:?}\n{c:?}");
        Ok(a.context("no member answers")?.keys)
    })?;
    let owed = site.settled.iter().chain(site.owed.iter().map(|(key, _)| key));
    let missing: Vec<_> = owed.filter(|key| !keys.contains(*key)).collect();
    ensure!(missing.is_empty(), "acknowledged writes are lost without a word: {missing:?}");
    let pod = format!("pod{}", site.written);
    let start = format!("{} >/dev/null; causeway endpoint delete {pod}", add_pod(&pod));
    wait_until("a pod with new labels starts", WITHIN, || site.hosts.host("a4")?.run(&start))?;
    (site.settled, site.owed) = (keys, Vec::new());
    Ok(())
}
