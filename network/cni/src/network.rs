//! Marks the pod interfaces of a CNI network: its name is the alias (`ip link set alias`) of each interface on the
//! host, so that GC can tell networks apart.

use std::collections::BTreeSet;
use std::net::IpAddr;

use netlink::Netlink;

use crate::attachment::Attachment;
use crate::error::Error;

/// Prefix of the aliases.
const LABEL: &str = "CNI network ";
/// Longest network name in an alias, in bytes. The kernel allows 254 for the whole alias. GC cannot tell apart networks
/// whose names differ only after this length.
const MAX_NAME: usize = 200;

/// The host's end of a pod's veth pair.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PodLink {
    pub(crate) name: String,
    /// The alias. `None` for pods that an earlier version of the plugin attached, or `causeway endpoint add`.
    pub(crate) label: Option<String>,
}

/// Returns the alias for an attachment. `None` if `causeway endpoint add` made it, so that no runtime's GC removes it.
pub(crate) fn label(network: &str, attachment: &Attachment) -> Option<String> {
    (!attachment.is_by_hand()).then(|| label_of(network))
}

/// Returns the alias for a network.
pub(crate) fn label_of(network: &str) -> String {
    let ends = network.char_indices().map(|(at, c)| at + c.len_utf8());
    let end = ends.take_while(|end| *end <= MAX_NAME).last().unwrap_or_default();
    format!("{LABEL}{}", network.get(..end).unwrap_or_default())
}

/// Lists the host's ends of all pods.
pub(crate) fn pod_links() -> Result<Vec<PodLink>, Error> {
    let links = links()?.into_iter().filter(is_pod);
    Ok(links.map(|link| PodLink { name: link.name, label: link.alias }).collect())
}

/// Returns whether this network namespace has one of these addresses.
pub(crate) fn has_any(ips: &[IpAddr]) -> Result<bool, Error> {
    let failed = |source| Error::Network { what: "list the addresses of this host".to_owned(), source };
    let here = Netlink::open().and_then(|mut netlink| netlink.addresses(None)).map_err(failed)?;
    Ok(here.iter().any(|(_, net)| ips.contains(&net.addr())))
}

/// Says in a sentence why existing pods have no network; `None` if no fault is found.
pub(crate) fn fault() -> Option<String> {
    let links = links().ok().filter(|links| links.iter().any(is_pod))?;
    let works = |device: &&str| links.iter().any(|link| link.name == **device && link.up);
    // The packets of all pods pass these. The agent creates them.
    let tunnel =
        if links.iter().any(|link| link.name == "causeway_geneve") { "causeway_geneve" } else { "causeway_vxlan" };
    let broken = ["causeway_host", tunnel].into_iter().find(|device| !works(device))?;
    Some(format!(
        "device {broken} is missing or down: pods reach neither the node nor other nodes until the agent restarts"
    ))
}

fn links() -> Result<Vec<netlink::Link>, Error> {
    let failed = |source| Error::Network { what: "list the devices of this host".to_owned(), source };
    Netlink::open().and_then(|mut netlink| netlink.links()).map_err(failed)
}

/// Recognizes the names that [`crate::interface::host_ifname`] makes.
fn is_pod(link: &netlink::Link) -> bool {
    let digits = link.name.strip_prefix("lxc").unwrap_or_default();
    link.is_pair() && digits.len() == 12 && digits.bytes().all(|digit| digit.is_ascii_hexdigit())
}

/// Returns the interfaces of a network's pods.
pub(crate) fn of_network<'a>(network: &str, links: &'a [PodLink]) -> BTreeSet<&'a str> {
    let label = label_of(network);
    links.iter().filter(|link| link.label.as_ref() == Some(&label)).map(|link| &*link.name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_fits_and_tells_networks_apart() {
        let long = "n\u{e4}".repeat(90);
        assert!(label_of(&long).len() <= 254 && label_of(&long).starts_with("CNI network n"));
        assert_ne!(label_of("a"), label_of("b"));
        let attachment = |container: &str| Attachment { container_id: container.to_owned(), ifname: "eth0".to_owned() };
        assert_eq!(label("a", &attachment("0123")), Some("CNI network a".to_owned()));
        assert_eq!(label("a", &attachment("causeway_default_web")), None);
    }
}
