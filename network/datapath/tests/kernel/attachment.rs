//! tcx links and clsact filters: which one is used, how a node changes from one to the other, and what is left alone.

use crate::fixture::{Node, on_node, on_node_with};
use datapath::{Attachment, Config, Datapath, Program, kernel::Kernel};
use netlink::{Filter, FilterSide, Netlink};

/// Links that are pinned, and filters on both sides of the node's and the client's interfaces.
fn attached(node: &Node) -> (usize, usize) {
    let root = &node.datapath.config().bpf_root;
    let links = std::fs::read_dir(root.join("links")).unwrap().count();
    let devices = node.datapath.devices();
    let mut nl = Netlink::open().unwrap();
    let mut filters = 0;
    for interface in [devices.vxlan, devices.host, devices.net, node.client.host_ifindex] {
        for side in [FilterSide::Ingress, FilterSide::Egress] {
            filters += nl.filters(interface, side).unwrap().iter().filter(|filter| filter.name == "causeway").count();
        }
    }
    (links, filters)
}

fn restart(node: &Node, enable_tcx: bool) -> Datapath {
    Datapath::start(Config { enable_tcx, ..node.datapath.config().clone() }).unwrap()
}

#[test]
fn a_node_changes_from_filters_to_links_and_back_and_keeps_its_pods_attached() {
    on_node_with(
        "attachment",
        |config| config.enable_tcx = false,
        |node| {
            assert_eq!(node.datapath.attachment(), Attachment::Clsact);
            node.kernel.attach("lxc101", node.client.host_ifindex).unwrap();
            assert_eq!((attached(node), node.kernel.attached().unwrap()), ((0, 5), vec!["lxc101".to_owned()]));
            let again = restart(node, false);
            assert_eq!(attached(node), (0, 5), "a restart replaces filters, it does not add any");
            let other = restart(node, true);
            // A kernel without tcx goes on with filters, and says why.
            let has_tcx = other.attachment() == Attachment::Tcx;
            assert!(has_tcx || other.attachment() == Attachment::ClsactForLackOfTcx);
            assert_eq!(attached(node), if has_tcx { (5, 0) } else { (0, 5) });
            assert_eq!(other.kernel().attached().unwrap(), ["lxc101"]);
            restart(node, false);
            assert_eq!(attached(node), (0, 5));
            again.kernel().detach("lxc101").unwrap();
            assert_eq!((attached(node), again.kernel().attached().unwrap()), ((0, 3), Vec::new()));
            let cleaned = datapath::cleanup(&node.datapath.config().bpf_root).unwrap();
            assert_eq!((cleaned.links, cleaned.filters), (0, 3));
        },
    );
}

/// A bandwidth limit, say: it would have gone with the queueing discipline that our last filter takes along.
#[test]
fn filters_of_others_stay_when_ours_go() {
    on_node("foreign-filter", |node| {
        let interface = node.client.host_ifindex;
        let other = Filter { priority: 7, handle: 1, name: "limit".to_owned() };
        let mut nl = Netlink::open().unwrap();
        let program = node.datapath.program(Program::FromHost);
        nl.replace_filter(interface, FilterSide::Ingress, &other, program).unwrap();
        let filters = restart(node, false);
        filters.kernel().attach("lxc101", interface).unwrap();
        let names = |nl: &mut Netlink| {
            let found = nl.filters(interface, FilterSide::Ingress).unwrap();
            found.into_iter().map(|filter| filter.name).collect::<Vec<_>>()
        };
        assert_eq!(names(&mut nl), ["causeway", "limit"], "ours is asked first");
        filters.kernel().detach("lxc101").unwrap();
        assert_eq!(names(&mut nl), ["limit"]);
    });
}
