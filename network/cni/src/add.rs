//! The command ADD: connects a sandbox to the pod network.

use std::net::IpAddr;

use api::{AddressPair, EndpointChangeRequest, FamilyAddress};

use crate::agent::Agent;
use crate::call::Call;
use crate::error::Error;
use crate::interface::{self, Address};
use crate::result::Added;
use crate::sandbox;

/// Connects the sandbox. Returns when its traffic flows under its policy. A repeated ADD starts from the beginning.
pub(crate) fn run(call: &Call) -> Result<String, Error> {
    let agent = Agent::new(&call.conf.socket_path);
    let netns = call.netns.as_deref().ok_or(Error::Environment { name: "CNI_NETNS", rule: "is required" })?;
    let config = if call.is_only_attempt { agent.config_once_started() } else { agent.config() }?;
    sandbox::check_not_ours(netns)?;
    // An unfinished earlier call may have left an endpoint, which would keep its addresses.
    agent.delete(&call.attachment.id())?;
    let given = agent.allocate(&call.owner())?;
    let host_ifname = interface::host_ifname(&call.attachment);
    let ifname = &*call.attachment.ifname;
    let connect = || {
        let addresses = addresses(&given.address, &given.host_addressing)?;
        let is_netkit = config.datapath_mode == "netkit-l2";
        let sizes = netlink::BigTcp { ipv4: config.gso_ipv4_max_size, ipv6: config.gso_ipv6_max_size };
        let pair = interface::create(&call.attachment, &call.conf.name, netns, config.device_mtu, sizes, is_netkit)?;
        interface::configure(netns, ifname, &pair, &addresses, config.route_mtu)?;
        let bandwidth = call.conf.runtime_config.as_ref().and_then(|config| config.bandwidth).unwrap_or_default();
        bandwidth.apply(netns, ifname, &config)?;
        let port_mappings = call.conf.runtime_config.iter().flat_map(|config| config.port_mappings.iter().flatten());
        let request = EndpointChangeRequest {
            container_id: call.attachment.container_id.clone(),
            container_netns_path: netns.display().to_string(),
            container_interface_name: ifname.to_owned(),
            interface_name: pair.host_ifname.clone(),
            interface_index: pair.host_index,
            mac: pair.mac.to_string(),
            host_mac: pair.host_mac.to_string(),
            addressing: given.address.clone(),
            k8s_namespace: call.namespace.clone(),
            k8s_pod_name: call.pod_name.clone(),
            k8s_uid: call.pod_uid.clone(),
            host_ports: port_mappings.map(ToString::to_string).collect(),
            labels: call.pod.labels.clone(),
            named_ports: call.pod.named_ports.clone(),
            ingress_rate: bandwidth.ingress_rate,
            egress_rate: bandwidth.egress_rate,
        };
        agent.create(&call.attachment.id(), &request)?;
        interface::open(&pair)?;
        let ip = |address: &Address| (ipnet::IpNet::from(address.ip).to_string(), address.gateway.to_string());
        let added = Added {
            version: &call.conf.cni_version,
            host_ifname: &pair.host_ifname,
            host_mac: pair.host_mac.to_string(),
            ifname,
            mac: pair.mac.to_string(),
            netns: &netns.display().to_string(),
            mtu: config.device_mtu,
            route_mtu: config.route_mtu,
            ips: addresses.iter().map(ip).collect(),
            dns: config.dns.as_ref().map(|dns| (dns, &*call.namespace)),
        };
        Ok(added.to_json())
    };
    connect().inspect_err(|_| {
        // Report the first error. If something cannot be undone now, the runtime's DEL removes it.
        agent.delete(&call.attachment.id()).ok();
        interface::remove(&host_ifname).ok();
        for ip in ips(&given.address) {
            agent.release(ip).ok();
        }
    })
}

fn ips(pair: &AddressPair) -> impl Iterator<Item = IpAddr> {
    pair.ipv4.map(IpAddr::V4).into_iter().chain(pair.ipv6.map(IpAddr::V6))
}

fn addresses(pair: &AddressPair, host: &api::Addressing) -> Result<Vec<Address>, Error> {
    let gateway = |family: &Option<FamilyAddress>| {
        let gateway = family.as_ref().and_then(|family| family.ip.parse().ok());
        let rule = "it gives an address without a gateway".to_owned();
        gateway.ok_or(Error::Answer { request: "POST /ipam".to_owned(), rule })
    };
    let address = |ip: IpAddr| {
        let family = if ip.is_ipv4() { &host.ipv4 } else { &host.ipv6 };
        Ok(Address { ip, gateway: gateway(family)? })
    };
    ips(pair).map(address).collect()
}
