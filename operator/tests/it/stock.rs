//! Merges random exports, and compares the result with that of Cilium 1.20.2's operator.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use jiff::Timestamp;
use operator::merge;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng, seq::IndexedRandom};
use serde_json::Value;
use wire::service_export::{ExportPort, ServiceExport, SessionAffinity};

/// The number of exported names. Two to four clusters export each.
const NAMES: u32 = 1_000;

/// If fewer than one in this many names have a conflict, or have none, the comparison says little.
const SHARE: usize = 10;

fn peer() -> PathBuf {
    let target = std::env::var_os("CARGO_TARGET_DIR")
        .map_or_else(|| Path::new(env!("CARGO_MANIFEST_DIR")).join("../target"), PathBuf::from);
    let path = target.join("peers/interop-mcs");
    assert!(path.exists(), "there is no {}: `cargo xtask test --long` builds it", path.display());
    path
}

/// A random export. Its fields have few different values, so that clusters often agree.
fn export(rng: &mut StdRng, cluster: &str, number: u32) -> ServiceExport {
    let odd = |rng: &mut StdRng| rng.random_ratio(1, 12);
    let map = |rng: &mut StdRng| if odd(rng) { [("a".to_owned(), "b".to_owned())].into() } else { Default::default() };
    let word = |rng: &mut StdRng, other: &str| if odd(rng) { other.to_owned() } else { String::new() };
    let mut ports =
        vec![ExportPort { name: "http".to_owned(), protocol: "TCP".to_owned(), app_protocol: None, port: 80 }];
    if odd(rng) {
        let (name, app) = (["http", "web", ""].choose(rng), ["h2", ""].choose(rng));
        let protocol = ["TCP", "UDP"].choose(rng).map(ToString::to_string);
        let port = rng.random_range(80..82);
        let app_protocol = app.filter(|app| !app.is_empty()).map(ToString::to_string);
        ports.push(ExportPort { name: name.unwrap().to_string(), protocol: protocol.unwrap(), app_protocol, port });
        let first = rng.random_range(0..2);
        ports.swap(0, first);
    }
    let families: &[&str] = match rng.random_range(0..16) {
        0 => &["IPv6"],
        1 => &["IPv6", "IPv4"],
        2 => &[],
        _ => &["IPv4", "IPv6"],
    };
    ServiceExport {
        cluster: cluster.parse().unwrap(),
        name: format!("shop/cart-{number}").parse().unwrap(),
        annotations: map(rng),
        labels: map(rng),
        created: Timestamp::from_second(1_800_000_000 + rng.random_range(0..3)).unwrap(),
        ports,
        headless: odd(rng),
        session_affinity: match rng.random_range(0..24) {
            0 => SessionAffinity::ClientIp { timeout_secs: None },
            1 => SessionAffinity::ClientIp { timeout_secs: Some(30) },
            _ => SessionAffinity::None,
        },
        ip_families: families.iter().map(ToString::to_string).collect(),
        internal_traffic_policy: word(rng, "Local"),
        traffic_distribution: word(rng, "PreferClose"),
    }
}

/// Our result in the format of the peer.
fn ours(exports: &[ServiceExport]) -> (Value, Vec<String>, String) {
    let merged = merge(exports).unwrap();
    let (cluster, created) = ("merged".parse().unwrap(), Timestamp::UNIX_EPOCH);
    let service = wire::service_export::encode(&ServiceExport { cluster, created, ..merged.service });
    let clusters = merged.clusters.iter().map(ToString::to_string).collect();
    (
        serde_json::from_slice(&service).unwrap(),
        clusters,
        merged.conflict.map_or_else(String::new, |it| it.reason.to_owned()),
    )
}

#[test]
#[ignore = "needs --long: Cilium's operator takes minutes to build"]
fn exports_are_merged_as_by_ciliums_operator() {
    let peer = peer();
    let seed = rand::random();
    println!("seed {seed}");
    let mut rng = StdRng::seed_from_u64(seed);
    let mut all = Vec::new();
    for number in 0..NAMES {
        let clusters = &["east", "north", "south", "west"][..rng.random_range(2..=4)];
        all.push(clusters.iter().map(|cluster| export(&mut rng, cluster, number)).collect::<Vec<_>>());
    }
    let lines = all.iter().map(|exports| {
        let values = exports.iter().map(|export| String::from_utf8(wire::service_export::encode(export)).unwrap());
        format!("[{}]\n", values.collect::<Vec<_>>().join(","))
    });
    let input: String = lines.collect();
    let mut child = Command::new(peer).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let mut stdin = child.stdin.take().unwrap();
    let writer = std::thread::spawn(move || stdin.write_all(input.as_bytes()).unwrap());
    let output = child.wait_with_output().unwrap();
    writer.join().unwrap();
    let answers = String::from_utf8(output.stdout).unwrap();
    assert_eq!(answers.lines().count(), all.len());
    let mut conflicts = 0;
    for (exports, answer) in all.iter().zip(answers.lines()) {
        let mut answer: Value = serde_json::from_str(answer).unwrap();
        let clusters: Vec<_> =
            answer["clusters"].as_array().unwrap().iter().map(|it| it.as_str().unwrap().to_owned()).collect();
        let conflict = answer["conflict"].as_str().unwrap().to_owned();
        conflicts += usize::from(!conflict.is_empty());
        let theirs = (answer["import"].take(), clusters, conflict);
        assert_eq!(ours(exports), theirs, "ours and Cilium's, of {exports:#?}");
    }
    println!("{} names, {conflicts} with a conflict", all.len());
    assert!(conflicts > all.len() / SHARE && all.len() - conflicts > all.len() / SHARE, "{conflicts}");
}
