//! The node's own devices and parameters.

use crate::fixture::on_node_with;
use datapath::{HOST_DEVICE, NET_DEVICE, VXLAN_DEVICE};
use netlink::{read_sysctl, write_sysctl};
use nix::{
    mount::{MsFlags, mount},
    sched::{CloneFlags, unshare},
};

#[test]
fn ipv6_is_forwarded_only_for_pods_and_advertised_routes_are_kept() {
    let ipv4_alone = |config: &mut datapath::Config| {
        config.router_ipv6 = None;
        config.pod_cidrs.truncate(1);
    };
    on_node_with("forwarding", ipv4_alone, |node| {
        let says = |name: &str| read_sysctl(&format!("net/ipv6/conf/{name}")).unwrap();
        assert_eq!(says("all/forwarding"), "0");
        // One end of a pod stands for the node's network card, the other for one whose owner wants no advertisements.
        for (device, heeds) in [("eth101", "1"), ("eth102", "0"), ("lxc101", "1")] {
            write_sysctl(&format!("net/ipv6/conf/{device}/accept_ra"), heeds).unwrap();
        }
        let mut both = node.datapath.config().clone();
        both.router_ipv6 = "fd01::1".parse().ok();
        datapath::devices::ensure(&both).unwrap();
        let heeds = ["eth101", "eth102", "lxc101"].map(|device| says(&format!("{device}/accept_ra")));
        assert_eq!((says("all/forwarding").as_str(), heeds.each_ref().map(String::as_str)), ("1", ["2", "0", "1"]));
        // A host that forwards and heeds nothing was set up so by somebody.
        write_sysctl("net/ipv6/conf/eth101/accept_ra", "1").unwrap();
        datapath::devices::ensure(&both).unwrap();
        assert_eq!(says("eth101/accept_ra"), "1");
    });
}

/// udev gives others to devices whose addresses nobody chose.
#[test]
fn our_devices_have_addresses_that_somebody_chose() {
    on_node_with(
        "addresses",
        |_| {},
        |_| {
            let folder = std::env::temp_dir().join(format!("dp-sys-{}", std::process::id()));
            std::fs::create_dir_all(&folder).unwrap();
            let kinds = std::thread::scope(|scope| {
                let look = scope.spawn(|| {
                    unshare(CloneFlags::CLONE_NEWNS).unwrap();
                    let private = MsFlags::MS_REC | MsFlags::MS_PRIVATE;
                    mount(None::<&str>, "/", None::<&str>, private, None::<&str>).unwrap();
                    mount(Some("sysfs"), &folder, Some("sysfs"), MsFlags::empty(), None::<&str>).unwrap();
                    [HOST_DEVICE, NET_DEVICE, VXLAN_DEVICE, "lxc101"].map(|device| {
                        let kind = folder.join("class/net").join(device).join("addr_assign_type");
                        std::fs::read_to_string(kind).unwrap().trim().to_owned()
                    })
                });
                look.join().unwrap()
            });
            std::fs::remove_dir(&folder).unwrap();
            // NET_ADDR_SET, and NET_ADDR_RANDOM of a device that this test's fixture made without one.
            assert_eq!(kinds, ["3", "3", "3", "1"]);
        },
    );
}
