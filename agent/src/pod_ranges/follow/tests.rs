//! A node whose operator changes its mind.

use kvstore::fake::Fake;
use model::{ClusterId, Source};
use tokio::time::{sleep, timeout};

use super::*;
use crate::registration::Standing;

const FIRST: &str = "10.231.0.0/29";

struct Bench {
    folder: tempfile::TempDir,
    fake: Fake,
    standing: watch::Sender<Standing>,
    permit: Permit,
    ipam: Arc<Mutex<ipam::Ipam>>,
    nodes: Writer<NodeRow>,
    exports: Reader<Export>,
    start_over: Arc<Notify>,
}

fn node(name: &str) -> Node {
    Node::new(name.parse().unwrap(), "east".parse().unwrap(), ClusterId::try_new(1).unwrap())
}

/// Runs a story beside a node that has just got its first range.
async fn check(words: &[&str], story: impl AsyncFnOnce(&Bench)) {
    let folder = tempfile::tempdir().unwrap();
    let first = vec![PodRange::new("default", FIRST.parse().unwrap())];
    let (lib_dir, state_dir) = (folder.path().to_owned(), folder.path().to_owned());
    let args = with_ranges(&Args { lib_dir, state_dir, ..Args::of_words(words) }, &first);
    let ipam = Arc::new(Mutex::new(ipam::Ipam::open([first[0].cidr], &folder.path().join("ipam.json")).unwrap()));
    let ((exports, told), (nodes, known)) = (statedb::table(), statedb::table());
    let (standing, seen) = watch::channel(Standing::Unknown);
    let (fake, permit, start_over) = (Fake::new(), Permit::new(seen, false), Arc::new(Notify::new()));
    let inputs = Inputs {
        store: Arc::new(fake.clone()),
        args,
        own: node("a"),
        permit: permit.clone(),
        ipam: Arc::clone(&ipam),
        nodes: known,
        endpoints: statedb::table().1,
        exports,
        alarms: statedb::table().0,
        ranges: watch::Sender::new(first),
        start_over: Arc::clone(&start_over),
    };
    let bench = Bench { folder, fake, standing, permit, ipam, nodes, exports: told, start_over };
    tokio::select! {
        () = run(inputs) => panic!("it ended"),
        done = timeout(Duration::from_secs(600), story(&bench)) => done.expect("the story ends"),
    }
}

impl Bench {
    /// Lets the operator write the node's key; returns what the node has saved a while later.
    async fn give(&self, ranges: &'static str) -> String {
        self.fake.put("causeway/v1/east/ipam/nodes/a".into(), ranges.into(), None).await.unwrap();
        sleep(AGAIN * 3).await;
        self.saved()
    }

    fn saved(&self) -> String {
        std::fs::read_to_string(self.folder.path().join("pod-ranges")).unwrap_or_default()
    }

    async fn starts_over(&self) -> bool {
        timeout(EVERY, self.start_over.notified()).await.is_ok()
    }
}

/// A second machine of one name got the range of the first, saved it, and gave its addresses to pods.
#[tokio::test(start_paused = true)]
async fn a_range_is_neither_saved_nor_used_before_the_node_is_registered() {
    check(&["--ipam=cluster-pool"], async |bench| {
        assert!(bench.permit.wait().await.unwrap_err().contains("before the node is registered"));
        bench.standing.send_replace(Standing::Refused("the name is held".into()));
        assert_eq!(bench.give(FIRST).await, "");
        assert!(bench.permit.wait().await.unwrap_err().ends_with("the name is held"));
        assert!(bench.exports.snapshot().is_empty());
        bench.standing.send_replace(Standing::Registered);
        bench.permit.wait().await.unwrap();
        assert_eq!(bench.saved(), FIRST);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_node_asks_for_what_pods_need_and_keeps_what_it_got() {
    check(&["--ipam=multi-pool", "--ipam-multi-pool-pre-allocation=default=2"], async |bench| {
        bench.standing.send_replace(Standing::Registered);
        let asks = |text: &'static str| {
            bench.exports.wait_for(move |rows| rows.iter().any(|row| *row.value == *text.as_bytes()))
        };
        asks("default=2/1").await;
        bench.ipam.lock().allocate("pod", &ipam::PoolNames::default()).unwrap();
        asks("default=3/1").await;
        let blue = ipam::PoolNames { ipv4: "blue".into(), ..ipam::PoolNames::default() };
        assert!(bench.ipam.lock().allocate("painted", &blue).is_err());
        asks("blue=1/0,default=3/1").await;
        bench.give("10.231.0.0/29,blue=10.5.0.0/28").await;
        bench.fake.delete("causeway/v1/east/ipam/nodes/a".into()).await.unwrap();
        assert_eq!(bench.give("10.9.0.0/29").await, "10.231.0.0/29,blue=10.5.0.0/28,10.9.0.0/29");
        assert!(!bench.starts_over().await);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_range_is_given_up_only_to_a_node_whose_agent_runs() {
    check(&["--ipam=cluster-pool"], async |bench| {
        bench.standing.send_replace(Standing::Registered);
        assert_eq!(bench.give("10.231.1.0/29").await, FIRST, "nobody else has it");
        let other = Node { ipv4_alloc_cidr: FIRST.parse().ok(), source: Source::Kvstore, ..node("b") };
        let publish = async || {
            let key = wire::node::key(&other.cluster, &other.name);
            bench.fake.put(key.into(), wire::node::encode(&other).into(), None).await.unwrap();
        };
        publish().await;
        bench.nodes.upsert(NodeRow { node: Arc::new(other.clone()) });
        assert_eq!(bench.give("10.231.1.0/29").await, FIRST, "a restored store names a node that is gone");
        while !bench.starts_over().await {
            publish().await;
        }
        assert_eq!(bench.saved(), "10.231.1.0/29");
    })
    .await;
}
