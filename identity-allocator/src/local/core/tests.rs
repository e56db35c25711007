use model::{
    AddressKind, CidrPeer, ClusterId, DefaultDeny, NodeAddress, PolicyKind, Requirement, RuleEntry, RuleResource,
    Selector, SelectorKey,
};

use super::*;

const FAMILIES: Families = Families { ipv4: true, ipv6: false };

fn fresh() -> LocalIdentities {
    let mut core = LocalIdentities::restored(FAMILIES, []);
    core.handle_complete();
    core
}

/// Replaces the rule of this name. A peer is `CIDR`, `CIDR-EXCEPT`, or the key of a label that nodes must have.
fn rule(core: &mut LocalIdentities, name: &str, peers: &str) {
    let peer = |text: &str| {
        let (cidr, except) = text.split_once('-').unwrap_or((text, ""));
        match cidr.parse() {
            Ok(cidr) => Peer::Cidr(CidrPeer {
                cidr,
                except: except.parse().into_iter().collect(),
                world: ReservedIdentity::World,
            }),
            Err(_) => Peer::Nodes(Selector::try_new([Requirement::exists(SelectorKey::any(text))]).unwrap()),
        }
    };
    let egress = vec![RuleEntry { peers: Some(peers.split_whitespace().map(peer).collect()), ..RuleEntry::default() }];
    let (resource, default_deny) = (RuleResource::new("n", name), DefaultDeny::default());
    let rule = Rule { resource, subject: Selector::all(), ingress: vec![], egress, default_deny, missing: vec![] };
    core.handle_rule(("n".into(), name.into(), PolicyKind::Cilium, 0), Some(Arc::new(rule)));
}

fn changes(core: &mut LocalIdentities) -> String {
    let number = |identity: NumericIdentity| match identity.get() >> 24 {
        0 => format!("reserved{identity}"),
        1 => (identity.get() & 0xff).to_string(),
        _ => format!("node{}", identity.get() & 0xff),
    };
    let text = |op| match op {
        LocalOp::Identity(identity, labels) => format!("{}[{labels}]", number(identity)),
        LocalOp::Prefix(prefix, Some(identity)) => format!("{prefix}={}", number(identity)),
        LocalOp::Prefix(prefix, None) => format!("-{prefix}"),
        LocalOp::Gone(identity) => format!("-{}", number(identity)),
        LocalOp::Exhausted(prefix) => format!("!{prefix}"),
    };
    core.resolve().into_iter().map(text).collect::<Vec<_>>().join(" ").replace(",reserved:world", "")
}

fn addresses(text: &str) -> BTreeSet<IpAddr> {
    text.split_whitespace().map(|address| address.parse().unwrap()).collect()
}

#[test]
fn a_range_has_one_number_while_a_rule_names_it() {
    let core = &mut fresh();
    rule(core, "a", "10.0.0.0/8-10.1.0.0/16 0.0.0.0/0");
    assert_eq!(changes(core), "1[cidr:10.0.0.0/8] 2[cidr:10.1.0.0/16] 10.0.0.0/8=1 10.1.0.0/16=2");
    rule(core, "b", "10.0.0.0/8");
    assert_eq!(changes(core), "");
    rule(core, "a", "192.0.2.1");
    assert_eq!(changes(core), "3[cidr:192.0.2.1/32] -10.1.0.0/16 192.0.2.1=3 -2");
    rule(core, "b", "");
    assert_eq!(changes(core), "-10.0.0.0/8 -1");
    rule(core, "b", "10.0.0.0/8");
    assert_eq!(changes(core), "4[cidr:10.0.0.0/8] 10.0.0.0/8=4", "no number comes back soon");
}

#[test]
fn numbers_outlive_a_restart_and_go_only_when_everything_is_known() {
    let before = &mut fresh();
    rule(before, "a", "10.0.0.0/8 11.0.0.0/8");
    before.resolve();
    let after = &mut LocalIdentities::restored(FAMILIES, before.held().map(|(labels, id)| (labels.clone(), id)));
    rule(after, "a", "11.0.0.0/8 12.0.0.0/8");
    assert_eq!(changes(after), "3[cidr:12.0.0.0/8] 11.0.0.0/8=2 12.0.0.0/8=3");
    after.handle_complete();
    assert_eq!(changes(after), "-1");
}

#[test]
fn addresses_of_a_name_share_an_identity_and_keep_the_rules_of_their_range() {
    let core = &mut fresh();
    for address in addresses("192.0.2.1 198.51.100.1") {
        core.handle_name(address, Some(["*.example.com".parse().unwrap()].into()));
    }
    assert_eq!(changes(core), "1[fqdn:*.example.com] 192.0.2.1=1 198.51.100.1=1");
    rule(core, "a", "192.0.2.0/24");
    assert_eq!(
        changes(core),
        "2[cidr:192.0.2.0/24] 3[fqdn:*.example.com,cidr:192.0.2.0/24] 192.0.2.0/24=2 192.0.2.1=3"
    );
    core.handle_name([198, 51, 100, 1].into(), None);
    rule(core, "a", "");
    assert_eq!(changes(core), "-192.0.2.0/24 192.0.2.1=1 -198.51.100.1 -2 -3");
}

#[test]
fn the_api_server_may_be_this_node_another_one_or_outside() {
    let core = &mut fresh();
    let mut node = Node::new("n2".parse().unwrap(), "east".parse().unwrap(), ClusterId::NONE);
    let at = |kind, ip: &str| NodeAddress { kind, ip: ip.parse().unwrap() };
    node.addresses = vec![at(AddressKind::InternalIp, "192.0.2.2"), at(AddressKind::CiliumInternalIp, "10.2.0.1")];
    node.labels = [("role", "edge"), ("rack", "7")].map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    core.handle_node(None, Some(&Arc::new(node)));
    assert_eq!(changes(core), "");
    core.handle_addresses(addresses("192.0.2.1 192.0.2.2 203.0.113.1"), addresses("192.0.2.1"));
    assert_eq!(
        changes(core),
        "reserved1[reserved:host,reserved:kube-apiserver] 1[reserved:kube-apiserver] 10.2.0.1=reserved7 192.0.2.2=reserved7 \
         203.0.113.1=1"
    );
    core.handle_addresses(addresses(""), addresses("192.0.2.1"));
    assert_eq!(changes(core), "reserved1[reserved:host] -10.2.0.1 -192.0.2.2 -203.0.113.1 -1");
    rule(core, "a", "role");
    assert_eq!(
        changes(core),
        "node2[k8s:io.cilium.k8s.policy.cluster=east,reserved:remote-node,node:role=edge] 10.2.0.1=node2 192.0.2.2=node2"
    );
    rule(core, "a", "");
    assert_eq!(changes(core), "-10.2.0.1 -192.0.2.2 -node2");
}
