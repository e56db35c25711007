use agent::preflight::{Holder, Refusal};
use datapath::Feature;

use super::super::facts::Taken;
use super::super::firewall::{Packet, parse_iptables};
use super::*;

/// What one fact leads to: `level about: message | fix` a line.
fn findings(change: impl FnOnce(&mut Facts)) -> String {
    let mut facts = Facts { tunnel_port: 8472, ..Facts::default() };
    change(&mut facts);
    let show = |found: &Finding| format!("{:?} {}: {} | {}", found.level, found.about, found.message, found.fix);
    run(&facts).iter().map(show).collect::<Vec<_>>().join("\n")
}

#[track_caller]
fn check(change: impl FnOnce(&mut Facts), expected: &[&str]) {
    let found = findings(change);
    assert_eq!(found.lines().count(), 1, "{found}");
    for part in expected {
        assert!(found.contains(part), "{part:?} is not in {found}");
    }
}

fn holder() -> Holder {
    Holder { name: "etcd".to_owned(), pid: 7 }
}

fn refusal(subject: Subject, holder: Option<Holder>) -> Vec<Refusal> {
    vec![Refusal { subject, message: "why".to_owned(), holder }]
}

#[test]
fn a_machine_without_faults_has_no_findings() {
    let good = |facts: &mut Facts| {
        facts.features = vec![Feature { name: "bpffs", missing: None }];
        facts.kernel_options = Some(KERNEL_OPTIONS.map(str::to_owned).into());
        facts.rp_filter = Some(("99-zzz-override-causeway.conf".to_owned(), 0));
        facts.inotify = Some((5, 128));
        facts.open_files = Some(1024);
        facts.underlay = Some(("eth0".to_owned(), 1500));
        facts.cni_files = vec!["10-flannel.conflist".to_owned()];
    };
    assert_eq!(findings(good), "");
    assert_eq!(findings(|_| ()), "", "what is not known is not judged");
}

#[test]
fn the_kernel_is_judged_by_feature_and_option() {
    let feature = |name| Feature { name, missing: Some("it is not mounted".to_owned()) };
    check(|facts| facts.features = vec![feature("bpffs")], &["Error kernel: bpffs: it is not", "| mount -t bpf bpffs"]);
    check(|facts| facts.bpffs_is_missing = true, &["Warning mounts: no bpffs", "| mount -t bpf bpffs /sys/fs/bpf"]);
    check(|facts| facts.features = vec![feature("CAP_BPF")], &["| sudo causeway preflight"]);
    check(|facts| facts.features = vec![feature("kernel 6.6")], &["kernel 6.6: it", "| apt-get install"]);
    let options = ["CONFIG_VETH", "CONFIG_NET_NS"].map(str::to_owned);
    check(|facts| facts.kernel_options = Some(options.into()), &["Error kernel: it was built without CONFIG_VXLAN"]);
}

#[test]
fn refusals_of_the_agent_come_with_a_command() {
    check(
        |facts| facts.refusals = refusal(Subject::Running, None),
        &["Warning agent: an agent runs", "causeway status"],
    );
    check(|facts| facts.refusals = refusal(Subject::Options, None), &["Error options: why", "agent.yaml"]);
    check(|facts| facts.refusals = refusal(Subject::Directories, None), &["Error directories: why"]);
    check(|facts| facts.refusals = refusal(Subject::TunnelPort, Some(holder())), &["Error ports: why | kill 7"]);
    check(|facts| facts.refusals = refusal(Subject::ListenPort, Some(holder())), &["Error ports: why | kill 7"]);
    let flannel = |facts: &mut Facts| {
        facts.refusals = refusal(Subject::TunnelPort, None);
        facts.tunnel_device = Some("flannel.1".to_owned());
    };
    check(flannel, &["| ip link delete flannel.1"]);
}

#[test]
fn a_port_that_another_process_of_ours_may_need_is_a_warning() {
    let taken = Taken { port: 2379, needed_by: "the cluster's store", holder: holder() };
    check(|facts| facts.taken = vec![taken], &["Warning ports: TCP port 2379 is taken by etcd (pid 7)", "| kill 7"]);
}

#[test]
fn sysctls_and_limits() {
    check(|facts| facts.read_only_sysctls = true, &["Error sysctls: /proc/sys cannot be written"]);
    for value in [1, 2] {
        let file = Some(("/etc/sysctl.d/10-x.conf".to_owned(), value));
        check(
            |facts| facts.rp_filter = file,
            &["Warning sysctls: /etc/sysctl.d/10-x.conf turns on", "lxc*.rp_filter = 0"],
        );
    }
    check(|facts| facts.ipv6_disabled = true, &["Warning sysctls: IPv6 is disabled", "disable_ipv6=0"]);
    let wanted = |facts: &mut Facts| (facts.ipv6_disabled, facts.ipv6_wanted) = (true, true);
    check(wanted, &["Error sysctls: IPv6 is disabled, and --ipv6-range"]);
    check(|facts| facts.inotify = Some((125, 128)), &["Error limits: 125 of 128", "max_user_instances=1024"]);
    check(|facts| facts.open_files = Some(256), &["Warning limits: a process may open 256", "ulimit -n"]);
}

#[test]
fn the_tunnel_needs_its_part_of_the_mtu() {
    let mtu = |mtu| move |facts: &mut Facts| facts.underlay = Some(("eth0".to_owned(), mtu));
    check(
        mtu(1280),
        &["Warning mtu: device eth0 has MTU 1280", "pods have 1230, and IPv6 needs 1280", "eth0 mtu 1330"],
    );
    check(mtu(600), &["Error mtu: device eth0 has MTU 600", "too little for IPv4", "eth0 mtu 626"]);
    assert_eq!(findings(mtu(1330)), "");
}

#[test]
fn a_firewall_is_opened_with_its_own_tool() {
    let chains = |text: &str| parse_iptables(text, Packet { port: 8472, device: None });
    let policy = chains("*filter\n:INPUT DROP [0:0]\n");
    let expected = ["Error firewall: the firewall drops UDP port 8472", "table ip filter, chain INPUT, policy drop"];
    check(|facts| facts.firewall = policy, &expected);
    let rule = chains("*filter\n:INPUT ACCEPT [0:0]\n-A INPUT -p udp -j DROP\n");
    check(|facts| facts.firewall = rule, &["| iptables -t filter -D INPUT -p udp -j DROP"]);
    let ufw = chains("*filter\n:INPUT DROP [0:0]\n:ufw-in - [0:0]\n-A INPUT -j ufw-in\n-A ufw-in -j DROP\n");
    check(|facts| facts.firewall = ufw, &["| ufw allow 8472/udp"]);
    assert_eq!(open(1, "inet firewalld", "filter_INPUT", None).split(' ').next(), Some("firewall-cmd"));
    assert_eq!(open(1, "inet filter", "input", None), "nft insert rule inet filter input udp dport 1 accept");
}

#[test]
fn a_store_that_cannot_be_used_is_an_error() {
    let store = || Some("connection refused".to_owned());
    check(|facts| facts.store = store(), &["Error store: connection refused | causeway troubleshoot kvstore"]);
    let told = |facts: &mut Facts| (facts.store, facts.store_option) = (store(), "etcd.config=/a b".to_owned());
    check(told, &["| causeway troubleshoot kvstore --kvstore-opt 'etcd.config=/a b'"]);
    let here = |facts: &mut Facts| (facts.store, facts.store_is_here) = (store(), true);
    check(here, &["| systemctl start causeway-store"]);
}

#[test]
fn other_networks_and_the_clock() {
    let file = "00-multus.conf".to_owned();
    check(
        |facts| facts.cni_files = vec![file],
        &["Warning other networks: /etc/cni/net.d/00-multus.conf sorts before"],
    );
    check(|facts| facts.leftovers = vec!["cilium_host".to_owned()], &["Warning other", "| ip link delete cilium_host"]);
    check(|facts| facts.clock_is_behind = true, &["Error clock: the clock is behind", "| timedatectl set-ntp true"]);
}

#[test]
fn errors_come_before_warnings() {
    let both = findings(|facts| (facts.ipv6_disabled, facts.clock_is_behind) = (true, true));
    assert!(both.starts_with("Error clock"), "{both}");
}

#[test]
fn a_plugin_that_the_runtime_would_not_find_is_named() {
    let directory = Some("/srv/cni".to_owned());
    check(|facts| facts.plugin_is_missing_in = directory, &["Warning plugin: containerd", "--install /srv/cni"]);
}
