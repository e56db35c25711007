//! Replicas behind one address. Each has a store of its own, which knows nothing of the others'.

use anyhow::{Context, Result, ensure};

use super::{CLUSTER, READER, WITHIN, mirror_status, mirrored, stand_in, without_api_server};
use crate::run::Run;

/// The port that all know, and those of the replicas.
const PORTS: [u16; 3] = [32379, 32381, 32382];
/// Where a cluster has the identities of its addresses.
const ADDRESSES: &str = "cilium/state/ip/v1/default/";
/// How often everybody has to connect anew, and how often at most until our mirror was given each replica: a new balancer
/// begins with either one.
const CUTS: (usize, usize) = (3, 15);

/// Each client meets the other one whenever it dials; then the one that our mirror reads leaves.
pub(crate) fn in_turns(run: &mut Run) -> Result<()> {
    let before = mirrored(run)?;
    without_api_server(run, |run, words| {
        run.inject(format!(
            "two replicas of {CLUSTER}'s API server share one address, and get its connections in turn"
        ));
        start(run, words)?;
        settled(run, 0)?;
        let mut cuts = 0;
        while cuts < CUTS.0 || cuts < CUTS.1 && has_met_one(&given(run)?) {
            cuts += 1;
            let count = given(run)?.len();
            run.demo.mesh.stand_ins.get_mut("balancer").context("it was started")?.kill()?;
            run.demo.mesh.restart(|parts| parts.stand_ins.get_mut("balancer"))?;
            settled(run, count)?;
        }
        let met = given(run)?;
        let last = met.last().cloned().context("the mirror has connected")?;
        ensure!(!has_met_one(&met), "it met {last} alone");
        run.evidence(format!("{cuts} times every connection was cut; the mirror of {READER} met {}", met.join(", ")));
        run.inject(format!("{last}, which it reads, is killed"));
        run.demo.mesh.stand_ins.get_mut(&last).context("it is one of them")?.kill()?;
        settled(run, met.len())?;
        // An address that comes and goes shows that it reads the other one by now.
        let marker = mark(run)?;
        let now = testbed::wait_until("a new address is mirrored", WITHIN, || {
            let now = mirrored(run)?;
            ensure!(now.keys().any(|key| key.ends_with(&marker)), "{marker} is not");
            Ok(now)
        })?;
        let changed: Vec<_> = before.iter().filter(|(key, revision)| now.get(*key) != Some(revision)).take(3).collect();
        ensure!(changed.is_empty() && now.len() == before.len() + 1, "written again or gone: {changed:?}");
        run.passed("local agents see no change", format!("{} mirrored keys have kept their revisions", before.len()));
        run.demo.mesh.stores[CLUSTER].etcdctl(&["del", &format!("{ADDRESSES}{marker}")])?;
        testbed::wait_until("it is deleted again", WITHIN, || {
            ensure!(!mirrored(run)?.keys().any(|key| key.ends_with(&marker)), "{marker} is still mirrored");
            Ok(())
        })
    })
}

fn has_met_one(met: &[String]) -> bool {
    met.iter().all(|server| Some(server) == met.first())
}

/// Gives the identity of a pod to an address that nobody has.
fn mark(run: &Run) -> Result<String> {
    let (store, pod) = (&run.demo.mesh.stores[CLUSTER], run.demo.pod("echo-w")?.ipv4);
    let [a, b, c, _] = pod.octets();
    let marker = std::net::Ipv4Addr::new(a, b, c, 250).to_string();
    let value = store.etcdctl(&["get", "--print-value-only", &format!("{ADDRESSES}{pod}")])?;
    store.etcdctl(&[
        "put",
        &format!("{ADDRESSES}{marker}"),
        value.trim().replace(&pod.to_string(), &marker).as_str(),
    ])?;
    Ok(marker)
}

fn start(run: &mut Run, words: &[String]) -> Result<()> {
    let ip = run.demo.mesh.cluster(CLUSTER)?.store_ip;
    let places = PORTS.map(|port| format!("{ip}:{port}"));
    for (place, port) in places[1..].iter().zip(&PORTS[1..]) {
        let other = |word: &String| match word.split_once('=') {
            Some((flag @ "--listen-client-urls", _)) => format!("{flag}=https://{place}"),
            Some((flag @ "--state-dir", dir)) => format!("{flag}={dir}-{port}"),
            _ => word.clone(),
        };
        let health = format!("--health-port={}", port - 10_000);
        let words: Vec<String> = words.iter().map(other).chain([health]).collect();
        stand_in(run, place, &words)?;
    }
    let balancer = run.demo.mesh.binaries.causeway.display().to_string();
    let words: Vec<String> = [balancer, "demo".to_owned(), "balance".to_owned()].into_iter().chain(places).collect();
    stand_in(run, "balancer", &words)
}

/// Waits until our mirror has connected more often than before, and has every cluster.
fn settled(run: &Run, before: usize) -> Result<()> {
    testbed::wait_until("the mirror is connected and complete", WITHIN, || {
        ensure!(given(run)?.len() > before, "it has not connected");
        mirror_status(run).map(drop)
    })
}

/// The replicas that our mirror was given, in order.
fn given(run: &Run) -> Result<Vec<String>> {
    let ip = run.demo.mesh.cluster(READER)?.store_ip.to_string();
    let log = run.demo.mesh.stand_ins.get("balancer").context("nothing balances")?.log();
    let text = std::fs::read_to_string(log).with_context(|| format!("read {}", log.display()))?;
    let given = text.lines().filter_map(|line| line.split_once(' ')).filter(|(client, _)| *client == ip);
    Ok(given.map(|(_, server)| server.to_owned()).collect())
}
