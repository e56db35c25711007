//! Tests with this node and two others, and the pods on them.

use std::time::Duration;

use kvstore::fake::Fake;
use model::{AddressKind, ClusterId, IpEntry, IpNames, Node, NodeAddress, NumericIdentity, Source};
use tables::{Origin, PathHealth};

use super::*;

struct Bench {
    fake: Fake,
    health: Writer<NodeHealth>,
    pods: Writer<Pod>,
    gone: Reader<Departed>,
    told: Reader<Export>,
}

fn pod(name: &str) -> Pod {
    Pod {
        namespace: "shop".into(),
        name: name.into(),
        uid: None,
        labels: Default::default(),
        service_account: "default".into(),
        named_ports: Vec::new(),
        pools: Default::default(),
        details: tables::PodDetails::default(),
    }
}

fn start() -> (Bench, impl Future<Output = ()>) {
    let fake = Fake::new();
    let ((health, healths), (nodes, node_rows), (pods, pod_rows)) =
        (statedb::table(), statedb::table(), statedb::table());
    let ((ips, ip_rows), (exports, told), (departed, gone)) = (statedb::table(), statedb::table(), statedb::table());
    for at in 1..=3 {
        let mut node = Node::new(format!("n{at}").parse().unwrap(), "east".parse().unwrap(), ClusterId::NONE);
        let host = [192, 0, 2, at].into();
        node.addresses.push(NodeAddress { kind: AddressKind::InternalIp, ip: host });
        node.ipv4_alloc_cidr = format!("10.0.{at}.0/24").parse().ok();
        nodes.upsert(NodeRow { node: Arc::new(node) });
        let mut entry = IpEntry::new(Prefix::host([10, 0, at, 2].into()), NumericIdentity::new(70_000));
        entry.host_ip = Some(host);
        let pod_name = format!("web-{at}");
        entry.texts = IpNames { namespace: "shop", pod_name: &pod_name, ..IpNames::default() }.into();
        ips.upsert(IpClaim { entry, origin: Origin::new(Source::Kvstore, "east".parse().unwrap()) });
        pods.upsert(pod(&pod_name));
    }
    let inputs = Inputs {
        own: ("east".parse().unwrap(), "n1".parse().unwrap()),
        store: Arc::new(fake.clone()),
        health: healths,
        nodes: node_rows,
        pods: pod_rows,
        ips: ip_rows,
        exports,
        departed,
    };
    (Bench { fake, health, pods, gone, told }, run(inputs))
}

impl Bench {
    fn reach(&self, node: &str, reach: Reach) {
        self.reach_by(node, reach, Some(reach));
    }

    fn reach_by(&self, node: &str, host: Reach, endpoint: Option<Reach>) {
        let path = |reach| PathHealth { reach, ..PathHealth::new("192.0.2.9".parse().unwrap()) };
        let (cluster, name) = ("east".parse().unwrap(), node.parse().unwrap());
        let (host, endpoint) = (path(host), endpoint.map(path));
        self.health.upsert(NodeHealth { cluster, name, host, endpoint, probed: None });
    }

    async fn lost(&self, nodes: &'static str) {
        self.fake.put("causeway/v1/east/lost".into(), nodes.into(), None).await.unwrap();
    }

    async fn is_gone(&self, expected: &'static str) {
        let prefixes = |rows: &statedb::Snapshot<Departed>| {
            rows.iter().map(|row| row.prefix.to_string()).collect::<Vec<_>>().join(" ")
        };
        let seen = self.gone.wait_for(|rows| prefixes(rows) == expected);
        let seen = tokio::time::timeout(Duration::from_secs(60), seen).await;
        assert!(seen.is_ok(), "{expected:?} is not gone, but {:?}", prefixes(&self.gone.snapshot()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_is_gone_when_neither_we_nor_most_others_reach_it() {
    let (bench, running) = start();
    let story = async {
        bench.reach("n2", Reach::Unreachable);
        bench.told.wait_for(|rows| rows.iter().any(|row| &*row.value == b"n2")).await;
        tokio::time::sleep(Duration::from_secs(5)).await;
        bench.is_gone("").await;
        bench.lost("n2,n3").await;
        bench.is_gone("10.0.2.0/24").await;
        bench.reach("n2", Reach::Reachable);
        bench.is_gone("").await;
        assert!(bench.told.snapshot().is_empty(), "we miss nobody any more");
        // A firewall may block probes but let packets of pods pass.
        for endpoint in [None, Some(Reach::Reachable), Some(Reach::Unknown)] {
            bench.reach_by("n2", Reach::Unreachable, endpoint);
            tokio::time::sleep(Duration::from_secs(5)).await;
            bench.is_gone("").await;
        }
        // This node is cut off: the other nodes do not report the same.
        bench.lost("").await;
        bench.reach("n2", Reach::Unreachable);
        bench.reach("n3", Reach::Unreachable);
        tokio::time::sleep(Duration::from_secs(5)).await;
        bench.is_gone("").await;
    };
    tokio::select! { () = running => {}, () = story => {} }
}

#[tokio::test(start_paused = true)]
async fn a_pod_is_gone_with_its_object_when_its_node_does_not_answer() {
    let (bench, running) = start();
    let story = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        for name in ["web-2", "web-3"] {
            bench.pods.delete(&pod(name).key());
        }
        tokio::time::sleep(Duration::from_secs(5)).await;
        bench.is_gone("").await;
        bench.reach("n2", Reach::Unreachable);
        bench.is_gone("10.0.2.2").await;
        bench.pods.upsert(pod("web-2"));
        bench.is_gone("").await;
    };
    tokio::select! { () = running => {}, () = story => {} }
}
