use std::fs;
use std::path::Path;

use super::*;
use crate::Command;

/// The ConfigMap `cilium-config` that the chart of Cilium 1.20.2 makes without any values: a key a line, then its value.
const STOCK: &str = include_str!("stock.txt");

/// What the chart adds with `etcd.enabled`, an id, and metrics.
const ETCD: &str = "\
kvstore etcd
kvstore-opt {\"etcd.config\": \"/var/lib/etcd-config/etcd.config\"}
etcd-config ---\\nendpoints:\\n  - http://192.0.2.1:2379
identity-allocation-mode kvstore
prometheus-serve-addr :9962
controller-group-metrics write-cni-file\\nsync-host-ips
cluster-name east
cluster-id 1
";

/// A mounted ConfigMap.
fn mount(folder: &Path, lines: &str) {
    for line in lines.lines() {
        let (name, value) = line.split_once(' ').unwrap_or((line, ""));
        fs::write(folder.join(name), value.replace("\\n", "\n")).unwrap();
    }
}

/// Arguments of a process that is given this directory alone, what they mean, and what else was said.
fn read(process: &str, folder: &Path) -> (Args, Gathered) {
    let given = ["causeway", process, "--config-dir"].map(OsString::from);
    let given = [&given[..], &[folder.as_os_str().to_owned()]].concat();
    let (words, gathered) = gather(&given).unwrap().unwrap();
    let words = [words, gathered.arguments.clone()].concat();
    let args = crate::parse(&words).unwrap_or_else(|error| panic!("{process}: {error}"));
    (args, gathered)
}

fn names(sentences: &[String]) -> Vec<&str> {
    sentences.iter().map(|one| one.split_once(" is ").unwrap().0.rsplit('/').next().unwrap()).collect()
}

#[test]
fn an_agent_reads_the_whole_stock_config_map() {
    let folder = tempfile::tempdir().unwrap();
    mount(folder.path(), STOCK);
    let (args, gathered) = read("agent", folder.path());
    assert_eq!(gathered.unknown, [""; 0]);
    assert_eq!(gathered.ignored, [""; 0]);
    assert_eq!(names(&gathered.lacking), [""; 0]);
    let Command::Agent(agent) = args.command else { panic!("another process") };
    assert_eq!((agent.devices, agent.ipam.map(|mode| mode.as_str())), (None, Some("cluster-pool")));
    assert_eq!((agent.bpf_policy_map_max, agent.enable_tcx, agent.enable_service_topology), (16_384, true, false));
    assert!(agent.hubble.enable_hubble);
    assert!(agent.traffic.enable_ipv4_masquerade && !agent.traffic.kube_proxy_replacement);
    mount(folder.path(), "ipv4-native-routing-cidr \nenable-ipv6-masquerade True\n");
    for (word, is_on) in [("strict", true), ("disabled", false)] {
        mount(folder.path(), &format!("kube-proxy-replacement {word}\n"));
        let Command::Agent(agent) = read("agent", folder.path()).0.command else { panic!("another process") };
        assert_eq!(agent.traffic.kube_proxy_replacement, is_on);
    }
    assert_eq!(agent.shown["bpf-policy-map-max"], "16384");
    mount(folder.path(), "bpf-node-map-max 131072\n");
    assert_eq!(read("agent", folder.path()).1.ignored, ["bpf-node-map-max"]);

    mount(folder.path(), ETCD);
    let (args, gathered) = read("agent", folder.path());
    assert_eq!(names(&gathered.lacking), [""; 0]);
    let Command::Agent(agent) = args.command else { panic!("another process") };
    assert_eq!(agent.kvstore_opt, "etcd.config=/var/lib/etcd-config/etcd.config");
    assert_eq!(agent.prometheus_serve_addr.unwrap().port(), 9962);
    assert_eq!((agent.own.name.as_str(), agent.own.id.get()), ("east", 1));
}

#[test]
fn an_operator_reads_the_whole_stock_config_map() {
    let folder = tempfile::tempdir().unwrap();
    mount(folder.path(), STOCK);
    mount(folder.path(), ETCD);
    mount(folder.path(), "cluster-pool-ipv4-cidr 10.0.0.0/16 10.1.0.0/16\ncluster-pool-ipv4-mask-size 0x18\n");
    let (args, gathered) = read("operator", folder.path());
    assert_eq!(gathered.unknown, [""; 0]);
    let Command::Operator(operator) = args.command else { panic!("another process") };
    assert_eq!(operator.operator_prometheus_serve_addr.unwrap().port(), 9963);
    let ranges: Vec<_> = operator.cluster_pool_ipv4_cidr.iter().map(ToString::to_string).collect();
    assert_eq!((ranges.join(" ").as_str(), operator.cluster_pool_ipv4_mask_size), ("10.0.0.0/16 10.1.0.0/16", 24));
    assert_eq!(operator.nodes_gc_interval.as_secs(), 300);
    assert_eq!(operator.kvstore_opt, "etcd.config=/var/lib/etcd-config/etcd.config");
}

/// As the chart starts the API server and kvstoremesh.
#[test]
fn an_api_server_and_a_mirror_take_the_arguments_of_the_chart() {
    for (process, more) in [
        (
            "clustermesh",
            "--cluster-users-enabled --enable-cilium-endpoint-slice --clustermesh-default-global-namespace=true",
        ),
        ("kvstoremesh", "--kvstore-opt=etcd.maxInflight=10 --clustermesh-cache-ttl=0s --enable-heartbeat=false"),
    ] {
        let line = format!(
            "causeway clustermesh-apiserver {process} --debug --cluster-name=east --cluster-id=1 \
             --kvstore-opt=etcd.config=/var/lib/cilium/etcd-config.yaml --kvstore-opt=etcd.qps=20 \
             --kvstore-opt=etcd.bootstrapQps=10000 --health-port=9880 --prometheus-serve-addr=:9962 \
             --controller-group-metrics=all {more}"
        );
        let given: Vec<OsString> = line.split_whitespace().map(OsString::from).collect();
        let (words, gathered) = gather(&given).unwrap().unwrap();
        let joined = "--kvstore-opt=etcd.config=/var/lib/cilium/etcd-config.yaml,,etcd.qps=20,,etcd.bootstrapQps=10000";
        let found =
            gathered.arguments.iter().filter_map(|word| word.to_str()).find(|word| word.starts_with("--kvstore-opt"));
        assert!(found.is_some_and(|found| found.starts_with(joined)), "{found:?}");
        crate::parse(&[words, gathered.arguments].concat()).unwrap_or_else(|error| panic!("{process}: {error}"));
    }
}
