use std::fs;

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};

use super::*;

fn attachment(container_id: &str, ifname: &str) -> Attachment {
    Attachment { container_id: container_id.to_owned(), ifname: ifname.to_owned() }
}

#[test]
fn host_names_fit_and_differ_by_container_and_interface() {
    let name = |container_id: &str, ifname: &str| host_ifname(&attachment(container_id, ifname));
    let one = name("abc", "eth0");
    assert_eq!(one.len(), 15);
    assert_eq!(one, name("abc", "eth0"));
    assert_ne!(one, name("abc", "eth1"));
    assert_ne!(one, name("abce", "th0"));
}

/// Two network namespaces, for a host and a pod. They are deleted on drop.
struct Sandboxes {
    names: [String; 2],
    host: Namespace,
    pod: Namespace,
}

impl Sandboxes {
    fn new(test: &str) -> Option<Self> {
        let quick = std::env::var_os("CAUSEWAY_TEST_QUICK").is_some();
        if quick || !nix::unistd::geteuid().is_root() {
            assert!(quick || std::env::var("CI").as_deref() != Ok("true"), "{test} needs root");
            println!("SKIP cni {test}: needs root");
            return None;
        }
        let names = ["host", "pod"].map(|end| format!("cni-{test}-{end}-{}", std::process::id()));
        let [host, pod] = names.each_ref().map(|name| Namespace::create(name).unwrap());
        Some(Self { names, host, pod })
    }
}

impl Drop for Sandboxes {
    fn drop(&mut self) {
        for name in &self.names {
            let _ = Namespace::delete_if_exists(name);
        }
    }
}

/// Reads a device's `addr_assign_type`, by which udev decides whether it may change the MAC address. 3 (`NET_ADDR_SET`)
/// means that the address was set explicitly.
fn assignment(namespace: &Namespace, device: &str) -> String {
    let folder = tempfile::tempdir().unwrap();
    let look = || {
        // sysfs shows the devices of the network namespace in which it was mounted.
        unshare(CloneFlags::CLONE_NEWNS).unwrap();
        let private = MsFlags::MS_REC | MsFlags::MS_PRIVATE;
        mount(None::<&str>, "/", None::<&str>, private, None::<&str>).unwrap();
        mount(Some("sysfs"), folder.path(), Some("sysfs"), MsFlags::empty(), None::<&str>).unwrap();
        fs::read_to_string(folder.path().join("class/net").join(device).join("addr_assign_type")).unwrap()
    };
    namespace.enter(look).unwrap().trim().to_owned()
}

#[test]
fn both_ends_have_addresses_that_udev_leaves_alone_and_the_host_s_names_its_network() {
    let Some(sandboxes) = Sandboxes::new("pair") else { return };
    let attachment = attachment("abc", "eth0");
    let pair = sandboxes
        .host
        .enter(|| create(&attachment, "pods", sandboxes.pod.path(), 1500, Default::default(), false))
        .unwrap()
        .unwrap();
    let seen = |namespace: &Namespace, name: &str| namespace.enter(|| Netlink::open()?.link(name)).unwrap().unwrap();
    let (host, pod) = (seen(&sandboxes.host, &pair.host_ifname), seen(&sandboxes.pod, "eth0"));
    assert_eq!((host.mac, pod.mac, host.index), (Some(pair.host_mac), Some(pair.mac), pair.host_index));
    assert_ne!(pair.host_mac, pair.mac);
    assert_eq!(assignment(&sandboxes.host, &pair.host_ifname), "3");
    assert_eq!(assignment(&sandboxes.pod, "eth0"), "3");
    let links = sandboxes.host.enter(network::pod_links).unwrap().unwrap();
    assert_eq!(network::of_network("pods", &links).into_iter().collect::<Vec<_>>(), [pair.host_ifname]);
}

#[test]
fn a_pod_without_an_ipv6_address_speaks_no_ipv6() {
    let Some(sandboxes) = Sandboxes::new("family") else { return };
    let pair = sandboxes
        .host
        .enter(|| create(&attachment("abc", "eth0"), "pods", sandboxes.pod.path(), 1500, Default::default(), false));
    let pair = pair.unwrap().unwrap();
    let address = |ip: &str, gateway: &str| Address { ip: ip.parse().unwrap(), gateway: gateway.parse().unwrap() };
    let (ipv4, ipv6) = (address("10.1.0.9", "10.1.0.1"), address("fd01::9", "fd01::1"));
    let disabled = || {
        let read = || netlink::read_sysctl("net/ipv6/conf/eth0/disable_ipv6").unwrap();
        sandboxes.pod.enter(read).unwrap()
    };
    for (addresses, expected) in [(vec![ipv4], "1"), (vec![ipv6], "0")] {
        configure(sandboxes.pod.path(), "eth0", &pair, &addresses, 1450).unwrap();
        assert_eq!(disabled(), expected);
    }
}
