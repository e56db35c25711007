//! Gives the pods of an earlier run the MTU and the BIG TCP that new pods get.

use anyhow::Result;
use netlink::{Namespace, Netlink, Route};
use tables::Endpoint;

pub(crate) fn update(pods: &[Endpoint], config: &datapath::Config, netlink: &mut Netlink) {
    for pod in pods {
        if let Err(error) = update_one(pod, config, netlink) {
            tracing::warn!(pod = &*pod.pod_name, error = format!("{error:#}"), "cannot check the MTU of a pod");
        }
    }
}

fn update_one(pod: &Endpoint, config: &datapath::Config, host: &mut Netlink) -> Result<()> {
    let mut inside = Namespace::open(&pod.netns)?.enter(Netlink::open)??;
    let (link, host_end) = (inside.link(&pod.container_ifname)?, host.link(&pod.host_ifname)?);
    // The path may lead to another namespace by now, and a pod whose ends differ was tuned by somebody.
    if link.peer != Some(host_end.index) || link.mtu != host_end.mtu {
        return Ok(());
    }
    if link.mtu != config.device_mtu {
        host.set_mtu(host_end.index, config.device_mtu)?;
        inside.set_mtu(link.index, config.device_mtu)?;
    }
    host.set_big_tcp(&host_end, config.big_tcp)?;
    inside.set_big_tcp(&link, config.big_tcp)?;
    for route in inside.routes(Some(link.index))? {
        if route.destination.prefix_len() == 0 && route.mtu.is_some_and(|mtu| mtu != config.route_mtu()) {
            inside.ensure_route(&Route { mtu: Some(config.route_mtu()), ..route })?;
        }
    }
    Ok(())
}
