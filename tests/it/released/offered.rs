//! Checks that everything that a release offered still exists: commands, flags, keys of configuration files, API paths
//! and metrics.
//!
//! The lists are text files among the release's fixtures, and were made from its own binaries and processes. New
//! features are ignored.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use testbed::Mesh;

use super::help::{Help, Offer};

/// Minimum number of offers. With fewer, the help was not parsed correctly: the first release has 118 commands with 873
/// flags and arguments.
const LEAST: usize = 900;

/// The address of a process's API.
enum Place {
    Socket(PathBuf),
    Port(String, SocketAddr),
}

/// API paths by process. Parameters have example values.
const PATHS: [(&str, &[&str]); 6] = [
    (
        "agent",
        &[
            "/v1/healthz",
            "/v1/config",
            "/v1/statedb",
            "/v1/statedb/TABLE",
            "/v1/ipam",
            "/v1/ipam/IP",
            "/v1/endpoint",
            "/v1/endpoint/ID",
            "/v1/endpoint/ID/log",
            "/v1/endpoint/ID/healthz",
            "/v1/map",
            "/v1/map/NAME",
            "/v1/map/NAME/events",
            "/v1/identity",
            "/v1/identity/ID",
            "/v1/ip",
            "/v1/cluster/nodes",
            "/v1/service",
            "/v1/policy",
            "/v1/policy/explain",
            "/v1/policy/selectors",
            "/v1/metrics",
        ],
    ),
    ("agent-health", &["/healthz", "/readyz"]),
    ("operator", &["/healthz", "/readyz", "/metrics", "/v1/statedb/TABLE"]),
    ("apiserver", &["/healthz", "/readyz", "/status"]),
    ("kvstoremesh", &["/healthz", "/readyz", "/metrics"]),
    ("kvstoremesh-api", &["/v1/cluster", "/v1/statedb/TABLE"]),
];

/// Returns all commands of a binary, each with its flags and arguments.
fn commands(causeway: &Path) -> BTreeMap<String, Vec<Offer>> {
    let (mut found, mut open) = (BTreeMap::new(), vec!["causeway".to_owned()]);
    while let Some(command) = open.pop() {
        let words = command.split(' ').skip(1);
        let output = Command::new(causeway).args(words).arg("--help").output().unwrap();
        assert!(output.status.success(), "`{command} --help` fails");
        let help = Help::parse(&command, &String::from_utf8(output.stdout).unwrap());
        // Every command has at least `--help`.
        assert!(help.offers.len() > 1, "the help of `{command}` cannot be read");
        open.extend(help.subcommands.iter().map(|name| format!("{command} {name}")));
        found.insert(command, help.offers);
    }
    let count: usize = found.values().map(Vec::len).sum();
    assert!(count > LEAST, "only {count} commands, flags and arguments are understood");
    found
}

/// Returns the valid keys of client configuration files and of `--kvstore-opt`. The error for an unknown key lists
/// them.
fn keys(causeway: &Path) -> BTreeSet<String> {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("client.yaml");
    fs::write(&file, "no-such-key: 1\n").unwrap();
    let file = format!("etcd.config={}", file.display());
    let mut found = BTreeSet::new();
    for (what, option, before) in
        [("client file", file.as_str(), "expected one of "), ("--kvstore-opt", "no-such-key=1", ": there are ")]
    {
        let output = Command::new(causeway).args(["kvstore", "--kvstore-opt", option, "get", "x"]).output().unwrap();
        let answer = String::from_utf8(output.stderr).unwrap();
        let (_, keys) = answer.split_once(before).unwrap_or_else(|| panic!("no list of keys: {answer}"));
        let keys = keys.split(" at line ").next().unwrap_or_default().split(',').map(|key| key.trim().replace('`', ""));
        let keys: Vec<String> = keys.map(|key| format!("{what}: {key}")).collect();
        assert!(keys.len() > 5, "the list of keys cannot be read: {answer}");
        found.extend(keys);
    }
    found
}

/// Writes the lists that can be made without a running process.
pub(super) fn write(causeway: &Path, into: &Path) {
    let text = |lines: Vec<String>| lines.join("\n") + "\n";
    let offers = commands(causeway).into_values().flatten();
    fs::write(into.join("commands.txt"), text(offers.map(|offer| offer.to_string()).collect())).unwrap();
    fs::write(into.join("keys.txt"), text(keys(causeway).into_iter().collect())).unwrap();
}

/// Writes the lists that are made from a running mesh.
pub(super) fn write_served(mesh: &Mesh, into: &Path) -> Result<()> {
    for (file, lines) in [("routes.txt", routes(mesh)?), ("metrics.txt", metrics(mesh)?)] {
        fs::write(into.join(file), lines.into_iter().collect::<Vec<_>>().join("\n") + "\n")?;
    }
    Ok(())
}

/// Fails if a running mesh of today's build no longer serves an item in the lists, and names it.
pub(super) fn check_served(mesh: &Mesh, release: &Path) -> Result<()> {
    for (file, least, now) in [("routes.txt", 30, routes(mesh)?), ("metrics.txt", 100, metrics(mesh)?)] {
        let then = fs::read_to_string(release.join(file))?;
        ensure!(then.lines().count() >= least, "{file} of {} lists next to nothing", release.display());
        let gone: Vec<&str> = then.lines().filter(|line| !now.contains(*line)).collect();
        ensure!(gone.is_empty(), "{} has this in {file}, and today nobody serves it: {gone:#?}", release.display());
    }
    Ok(())
}

/// Returns one line for each process, method and path.
fn routes(mesh: &Mesh) -> Result<BTreeSet<String>> {
    let mut found = BTreeSet::new();
    for (process, paths) in PATHS {
        for path in paths {
            // If a path exists, the response to an unsupported method lists the supported ones.
            let answer = place(mesh, process)?.ask("PATCH", path).with_context(|| format!("ask {process}"))?;
            let allowed =
                answer.lines().find_map(|line| line.to_ascii_lowercase().strip_prefix("allow: ").map(str::to_owned));
            for method in allowed.unwrap_or_default().to_ascii_uppercase().split(',') {
                found.extend((!method.is_empty()).then(|| format!("{process}: {} {path}", method.trim())));
            }
        }
    }
    Ok(found)
}

/// Returns one line for each metric of each process, with its type.
fn metrics(mesh: &Mesh) -> Result<BTreeSet<String>> {
    let mut found = BTreeSet::new();
    for process in ["agent-metrics", "operator", "apiserver-metrics", "kvstoremesh", "store"] {
        let page = place(mesh, process)?.ask("GET", "/metrics").with_context(|| format!("ask {process}"))?;
        let names: Vec<&str> = page.lines().filter_map(|line| line.strip_prefix("# TYPE ")).collect();
        ensure!(names.len() > 5, "{process} has next to no metrics:\n{page}");
        let process = process.trim_end_matches("-metrics");
        found.extend(names.into_iter().map(|name| format!("{process}: {name}")));
    }
    Ok(found)
}

fn place(mesh: &Mesh, process: &str) -> Result<Place> {
    let cluster = mesh.cluster("east")?;
    let node = &cluster.nodes[0];
    let on_node = |port: u16| Place::Port(node.netns.clone(), (Ipv4Addr::LOCALHOST, port).into());
    let beside_store = |port: u16| Place::Port(cluster.store_netns.clone(), (Ipv4Addr::LOCALHOST, port).into());
    Ok(match process {
        "agent" => Place::Socket(node.socket.clone()),
        "agent-health" => on_node(9879),
        "agent-metrics" => on_node(9962),
        "operator" => on_node(9234),
        "apiserver" => beside_store(9880),
        "apiserver-metrics" => beside_store(super::mesh::API_SERVER_METRICS),
        "kvstoremesh" => beside_store(9881),
        "kvstoremesh-api" => beside_store(9889),
        _ => Place::Port(cluster.store_netns.clone(), (cluster.store_ip, 2379).into()),
    })
}

// === impl Place ===

impl Place {
    /// Sends a request; returns the whole response including its header.
    fn ask(&self, method: &str, path: &str) -> Result<String> {
        let request = format!("{method} {path} HTTP/1.1\r\nHost: it\r\nConnection: close\r\n\r\n");
        let mut answer = Vec::new();
        match self {
            Self::Socket(path) => {
                let mut stream = UnixStream::connect(path)?;
                stream.write_all(request.as_bytes())?;
                stream.read_to_end(&mut answer)?;
            }
            Self::Port(netns, address) => netlink::Namespace::open(netns)?.enter(|| -> std::io::Result<()> {
                let mut stream = TcpStream::connect(address)?;
                stream.write_all(request.as_bytes())?;
                stream.read_to_end(&mut answer).map(drop)
            })??,
        }
        Ok(String::from_utf8_lossy(&answer).into_owned())
    }
}

/// Returns the flags and arguments that existing commands newly require.
fn demanded(then: &[Offer], today: &BTreeMap<String, Vec<Offer>>) -> Vec<String> {
    let knew = |offer: &Offer| {
        let mut same = then.iter().filter(|old| old.command == offer.command).peekable();
        same.peek().is_none() || same.any(|old| !old.names.is_disjoint(&offer.names))
    };
    let new = today.values().flatten().filter(|offer| offer.required && !knew(offer));
    new.map(|offer| format!("`{}` now needs {}", offer.command, offer.names.iter().next().unwrap())).collect()
}

/// Otherwise, scripts and systemd units written for a release would fail.
#[test]
fn commands_flags_and_keys_of_releases_are_still_taken() {
    let _shared = crate::share_machine();
    let causeway = testbed::Binaries::beside_us().unwrap().causeway;
    let (today, keys_today) = (commands(&causeway), keys(&causeway));
    for release in super::releases() {
        let read = |file: &str| fs::read_to_string(release.join(file)).unwrap();
        let offer = |line: &str| Offer::from_line(line).unwrap_or_else(|| panic!("commands.txt: {line:?} is no offer"));
        let text = read("commands.txt");
        let then: Vec<Offer> = text.lines().map(offer).collect();
        assert!(then.len() > LEAST, "{}: only {} offers", release.display(), then.len());
        let mut missing: Vec<String> = then.iter().filter_map(|offer| offer.missing(&today)).collect();
        missing.extend(demanded(&then, &today));
        let keys = read("keys.txt");
        missing.extend(keys.lines().filter(|key| !keys_today.contains(*key)).map(|key| format!("{key} is gone")));
        assert!(missing.is_empty(), "{} offered more than there is today:\n{}", release.display(), missing.join("\n"));
    }
}

/// Tests the check itself: which changes it must report, and which it must accept.
#[test]
fn a_narrower_command_line_is_told_by_name() {
    const OLD: &str = "\
Print

Usage: causeway get [OPTIONS] <KEY>

Commands:
  list  All of them
  help  Print this message

Arguments:
  <KEY>  The key

Options:
  -o, --output <OUTPUT>
          Form of the output

          Possible values:
          - table: Columns
          - json:  JSON

          [default: table]

  -w, --watch[=<SECONDS>]  Print again [env:
                           CAUSEWAY_WATCH=]
      --kind <KIND>        [possible values: a, b]
  -h, --help               Print help
";
    let help = Help::parse("causeway get", OLD);
    assert_eq!(help.subcommands, ["list"]);
    let lines: Vec<String> = help.offers.iter().map(ToString::to_string).collect();
    assert_eq!(
        lines[..4],
        [
            "causeway get",
            "causeway get: <1> required",
            "causeway get: --output -o VALUE {json,table}",
            "causeway get: --watch -w [VALUE] $CAUSEWAY_WATCH",
        ]
    );
    let check = |from: &str, to: &str, expected: Option<&str>| {
        assert!(OLD.contains(from), "{from}");
        let today = [("causeway get".to_owned(), Help::parse("causeway get", &OLD.replace(from, to)).offers)].into();
        let mut missing: Vec<String> = help.offers.iter().filter_map(|offer| offer.missing(&today)).collect();
        missing.extend(demanded(&help.offers, &today));
        assert_eq!(missing, expected.into_iter().collect::<Vec<_>>(), "{from:?} becomes {to:?}");
    };
    check("-o, --output", "    --output", Some("`causeway get`: --output can no longer be written -o"));
    check("          - json:  JSON\n", "", Some("`causeway get`: --output no longer accepts json"));
    check(
        "--watch[=<SECONDS>]",
        "--watch <SECONDS>",
        Some("`causeway get`: --watch can no longer stand without a value"),
    );
    check("      --kind <KIND>        [possible values: a, b]\n", "", Some("`causeway get` no longer takes --kind"));
    check("--kind <KIND>        [possible values: a, b]", "--kind <ANY>         Anything", None);
    check("[OPTIONS] <KEY>", "[OPTIONS] --kind <KIND> <KEY>", Some("`causeway get` now needs --kind"));
    check("  <KEY>  The key\n", "  [KEY]  The key\n  [MORE]...  More\n", None);
    check("  <KEY>  The key\n", "  <KEY>  The key\n  <MORE>  More\n", Some("`causeway get` now needs <2>"));
}
