//! The command GC: removes what is left of attachments that the runtime no longer knows.
//!
//! ```text
//!   the host's ends of this network's pods ──┐
//!   endpoints that the agent knows ──────────┼── not among the valid attachments ──> removed
//!   addresses that it keeps for somebody ────┘
//! ```
//! Attachments of other networks stay, and so do those that `causeway endpoint add` made. The network of pods that an
//! earlier version of the plugin attached is not known: they stay as long as their interface exists.

use std::collections::BTreeSet;
use std::net::IpAddr;

use api::IpamReservation;

use crate::agent::Agent;
use crate::attachment::Attachment;
use crate::call::Call;
use crate::error::Error;
use crate::interface::{self, host_ifname};
use crate::network::{self, PodLink};

/// The agent's endpoints and allocated addresses.
#[derive(Default)]
struct Known {
    endpoints: Vec<Attachment>,
    reservations: Vec<IpamReservation>,
}

/// What GC removes.
#[derive(Debug, Default, PartialEq, Eq)]
struct Stale {
    endpoints: Vec<Attachment>,
    links: Vec<String>,
    addresses: Vec<IpAddr>,
}

/// Removes as much as it can, then returns the first failure. An agent that does not answer now removes its own part at
/// its next start, when it finds no interface.
pub(crate) fn run(call: &Call) -> Result<(), Error> {
    let agent = Agent::new(&call.conf.socket_path);
    let links = network::pod_links()?;
    let (known, mut failed) = match ask(&agent) {
        Ok(known) => (known, None),
        Err(error) => (Known::default(), Some(error)),
    };
    let stale = stale(&call.conf.name, call.conf.valid().unwrap_or_default(), &links, &known);
    let mut note = |result: Result<(), Error>| {
        let hangs = matches!(result, Err(Error::NoAgent { .. }));
        if let Err(error) = result {
            failed.get_or_insert(error);
        }
        !hangs
    };
    // The agent removes the programs before their interface is deleted, as for DEL. An agent that does not answer is
    // not asked again.
    let answers = stale.endpoints.iter().all(|endpoint| note(agent.delete(&endpoint.id()).map(drop)));
    for link in &stale.links {
        note(interface::remove(link));
    }
    if answers {
        for ip in &stale.addresses {
            note(agent.release(*ip).map(drop));
        }
    }
    failed.map_or(Ok(()), Err)
}

fn ask(agent: &Agent) -> Result<Known, Error> {
    let addressing = agent.config()?.addressing;
    let routers = [addressing.ipv4, addressing.ipv6].into_iter().flatten();
    let routers: Vec<IpAddr> = routers.filter_map(|family| family.ip.parse().ok()).collect();
    if !network::has_any(&routers)? {
        // Pods of an agent in another network namespace have no interface here, so GC would remove them all.
        let text = "the agent that answers is one of another network namespace: its pods are left alone";
        return Err(Error::Check(text.to_owned()));
    }
    let attachment = |endpoint: api::Endpoint| Attachment {
        container_id: endpoint.status.external_identifiers.container_id,
        ifname: endpoint.status.networking.container_interface_name,
    };
    Ok(Known {
        endpoints: agent.endpoints()?.into_iter().map(attachment).collect(),
        reservations: agent.addresses()?.unwrap_or_default().reservations,
    })
}

fn stale(network: &str, valid: &[Attachment], links: &[PodLink], known: &Known) -> Stale {
    let valid: BTreeSet<String> = valid.iter().map(host_ifname).collect();
    let ours = network::of_network(network, links);
    let goes = |link: &&PodLink| ours.contains(&*link.name) && !valid.contains(&link.name);
    let kept: BTreeSet<&str> = links.iter().filter(|link| !goes(link)).map(|link| &*link.name).collect();
    // An attachment without an interface is stale, whatever its network was.
    let is_stale = |attachment: &Attachment| {
        let name = host_ifname(attachment);
        !attachment.is_by_hand() && !valid.contains(&name) && !kept.contains(&*name)
    };
    let held = known.reservations.iter();
    let held = held.filter(|held| Attachment::of_owner(&held.owner).is_some_and(|attachment| is_stale(&attachment)));
    Stale {
        endpoints: known.endpoints.iter().filter(|endpoint| is_stale(endpoint)).cloned().collect(),
        links: links.iter().filter(goes).map(|link| link.name.clone()).collect(),
        addresses: held.map(|held| held.ip).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attachment(container: &str) -> Attachment {
        Attachment { container_id: container.to_owned(), ifname: "eth0".to_owned() }
    }

    #[test]
    fn what_no_runtime_knows_any_more_goes_and_nothing_else() {
        let link = |container: &str, network: Option<&str>| PodLink {
            name: host_ifname(&attachment(container)),
            label: network.map(network::label_of),
        };
        let links = [
            link("lives", Some("pods")),
            link("left", Some("pods")),
            link("unknown-to-the-agent", Some("pods")),
            link("of-another-network", Some("storage")),
            link("of-an-earlier-version", None),
            link("causeway_default_web", None),
        ];
        let names = ["lives", "left", "without-interface", "of-another-network", "of-an-earlier-version"];
        let mut endpoints: Vec<Attachment> = names.map(attachment).into();
        endpoints.extend(["causeway_default_web", "causeway_default_gone"].map(attachment));
        let reservation =
            |(at, owner): (u8, &str)| IpamReservation { ip: [10, 0, 0, at].into(), owner: owner.to_owned() };
        let owners =
            ["a/b:lives:eth0", "a/b:never-attached:eth0", "a/b:of-another-network:eth0", "somebody", "c/d:left:eth0"];
        let reservations = (1..).zip(owners).map(reservation).collect();
        let found = stale("pods", &[attachment("lives")], &links, &Known { endpoints, reservations });
        let expected = Stale {
            endpoints: ["left", "without-interface"].map(attachment).into(),
            links: ["left", "unknown-to-the-agent"].map(|name| host_ifname(&attachment(name))).into(),
            addresses: vec![[10, 0, 0, 2].into(), [10, 0, 0, 5].into()],
        };
        assert_eq!(found, expected);
        assert_eq!(stale("pods", &[], &[], &Known::default()), Stale::default());
    }
}
