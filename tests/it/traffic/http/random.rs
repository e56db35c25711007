//! Random rules and requests get the same verdict from Envoy, from `policy test`, and from a plain search through the rules.

use anyhow::{Context, Result, ensure};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use testbed::http::{PORT, header};

use super::{Cluster, Policy, allow, serve, spec, until};

/// Expressions, each with what it means.
type Pattern = (&'static str, fn(&str) -> bool);

const METHODS: [Pattern; 3] =
    [("GET", |it| it == "GET"), ("GET|PURGE", |it| it == "GET" || it == "PURGE"), ("P.*", |it| it.starts_with('P'))];
const PATHS: [Pattern; 9] = [
    ("/a", |it| it == "/a"),
    ("/a.*", |it| it.starts_with("/a")),
    ("/a/.*", |it| it.starts_with("/a/")),
    ("^/b(/.*)?$", |it| it == "/b" || it.starts_with("/b/")),
    (r"/[\w.]+", |it| it.len() > 1 && it[1..].chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '.')),
    (r".*\?q=\d", |it| it.ends_with("?q=1")),
    ("(?i)/A/?", |it| ["/a", "/a/"].contains(&it.to_lowercase().as_str())),
    ("/{id}", |it| it == "/{id}"),
    ("/%7B.*", |it| it.starts_with("/%7B")),
];
const HOSTS: [Pattern; 2] = [("web", |it| it == "web"), (r"web(:\d+)?", |it| it == "web" || it == "web:80")];
const SEGMENTS: [&str; 14] =
    ["a", "a", "b", "A", "a.b", "", ".", "..", "%2e%2E", "%61", "a%2Fb", "a\\b", "{id}", "..;"];

/// Of the header. Each part of a list is sent as a line of its own.
const VALUES: [Option<&str>; 9] =
    [None, None, Some("1"), Some("1"), Some("2"), Some("2,1"), Some("1,2"), Some("1,1"), Some(",1")];
/// Envoy makes one line of the second as it reads it, and so loses an empty first one.
const NAMES: [&str; 2] = ["X-A", "Authorization"];

struct Rule {
    parts: [Option<Pattern>; 3],
    /// `Some(None)`: any value.
    header: Option<Option<&'static str>>,
}

pub(crate) fn get_the_same_verdicts(cluster: &Cluster) -> Result<()> {
    let Cluster { client, near, .. } = cluster;
    let (_server, folder) = (serve(near, "near")?, tempfile::tempdir()?);
    let policy = Policy::new(cluster, &[spec("app=near", "ingress", &[allow(&json!([{"path": "/"}]))])])?;
    until(client, near.at(false, PORT), "GET /a", 403)?;
    let mut verdicts = [0, 0];
    // --long: 200 sets of random rules instead of 12.
    for seed in 0..if crate::is_long() { 200 } else { 12 } {
        let random = &mut SmallRng::seed_from_u64(seed);
        let rules: Vec<Rule> = (0..random.random_range(1..4)).map(|_| rule(random)).collect();
        let name = NAMES[seed as usize % NAMES.len()];
        let marker = format!("/seed/{seed}");
        let written: Vec<_> =
            rules.iter().map(|rule| written(rule, name)).chain([json!({"path": marker, "method": "LOCK"})]).collect();
        let specs = [spec("app=near", "ingress", &[allow(&json!(written))])];
        policy.change(&specs)?;
        let mut connection = until(client, near.at(false, PORT), &format!("LOCK {marker}"), 200)?;
        // A rule without a path would let the marker pass before the change.
        cluster.shows("envoy config routes", &format!("{marker}\""))?;
        let mut cases = Vec::new();
        for _ in 0..100 {
            let (method, host) =
                (pick(random, &["GET", "GET", "POST", "PURGE"]), pick(random, &["web", "web", "web:80", "WEB"]));
            let path: String =
                (0..random.random_range(1..4)).map(|_| format!("/{}", pick(random, &SEGMENTS))).collect();
            let hides_dots = !path.contains("%2F") && random.random_bool(0.1);
            let path = if hides_dots { path + pick(random, &["/%2e%2e;/a", "/.%2E;x", "/%2e;/b"]) } else { path };
            let path = path + pick(random, &["", "", "?q=1", "?q=/../"]);
            let value = pick(random, &VALUES);
            let lines: String =
                value.iter().flat_map(|list| list.split(',')).map(|part| format!("\n{name}: {part}")).collect();
            let value = value.map(|list| if name == NAMES[1] { list.trim_start_matches(',') } else { list });
            let headers = format!("host: {host}\ncontent-length: 0{lines}");
            let mut answer = connection.ask(&format!("{method} {path}\n{headers}"))?;
            if answer.status == 307 {
                let location = header(&answer.head, "location").context("a redirect has a location")?;
                answer = connection.ask(&format!("{method} {location}\n{headers}"))?;
            }
            let judged = normal(&path);
            let may_count = |rule: &&Rule| !hides_dots || rule.parts[1].is_none();
            let is_allowed = rules.iter().filter(may_count).any(|rule| rule.allows([method, &judged, host], value));
            let arrived =
                answer.body.lines().nth(1).and_then(|line| line.split(' ').nth(1)).filter(|_| answer.status == 200);
            ensure!(
                if is_allowed { arrived.is_some_and(|it| hides_dots || it == judged) } else { answer.status == 403 },
                "seed {seed}: {method} {path} {headers:?} is {judged}, allowed: {is_allowed}, under {written:?}: {answer:?}"
            );
            verdicts[usize::from(is_allowed)] += 1;
            let http =
                json!({"method": method, "path": path, "host": host, "headers": value.map(|it| json!({name: it}))});
            let expect = if is_allowed { "allowed" } else { "denied" };
            cases
                .push(json!({"from": "demo/client", "to": "demo/near", "port": PORT, "http": http, "verdict": expect}));
        }
        let object = |version: &str, kind: &str, name: &str, field: &str, value: Value| json!({"apiVersion": version, "kind": kind, "metadata": {"namespace": "demo", "name": name, "labels": {"app": name}}, field: value});
        let objects = [
            object("v1", "Pod", "client", "spec", json!({})),
            object("v1", "Pod", "near", "spec", json!({})),
            object("cilium.io/v2", "CiliumNetworkPolicy", "http", "specs", json!(specs)),
            object("causeway.io/v1alpha1", "PolicyTest", "random", "spec", json!({"flows": cases})),
        ];
        let file = folder.path().join("test.yaml");
        std::fs::write(&file, objects.map(|object| format!("{object}\n")).join("---\n"))?;
        cluster.causeway(&format!("policy test {}", file.display())).with_context(|| format!("seed {seed}"))?;
    }
    ensure!(verdicts.iter().all(|count| *count > 100), "too few of one verdict: {verdicts:?}");
    Ok(())
}

fn pick<T: Copy>(random: &mut SmallRng, all: &[T]) -> T {
    *all.choose(random).expect("no list is empty")
}

fn rule(random: &mut SmallRng) -> Rule {
    let parts = [(&METHODS[..], 0.4), (&PATHS, 0.9), (&HOSTS, 0.3)]
        .map(|(all, often)| random.random_bool(often).then(|| pick(random, all)));
    Rule { parts, header: pick(random, &[None, None, None, Some(None), Some(Some("1"))]) }
}

fn written(rule: &Rule, name: &str) -> Value {
    let [method, path, host] = rule.parts.map(|part| part.map(|(text, _)| text));
    let headers = rule
        .header
        .map(|value| [value.map_or(name.to_lowercase(), |value| format!("{}: {value}", name.to_uppercase()))]);
    json!({"method": method, "path": path, "host": host, "headers": headers})
}

impl Rule {
    fn allows(&self, texts: [&str; 3], value: Option<&str>) -> bool {
        self.parts.iter().zip(texts).all(|(part, text)| part.is_none_or(|(_, matches)| matches(text)))
            && self.header.is_none_or(|wanted| value.is_some() && wanted.is_none_or(|_| wanted == value))
    }
}

/// By replacing texts until nothing changes, as RFC 3986 describes it.
fn normal(target: &str) -> String {
    let (path, query) = target.split_at(target.find('?').unwrap_or(target.len()));
    let mut path = path.replace("%2F", "/").replace('\\', "/").replace("%2e%2E", "..").replace("..;", "..");
    path = path.replace("%61", "a").replace("{id}", "%7Bid%7D");
    if path.ends_with("/.") || path.ends_with("/..") {
        path.push('/');
    }
    while let Some(at) = path.find("/./") {
        path.replace_range(at..at + 2, "");
    }
    while let Some(at) = path.find("/../") {
        path.replace_range(path[..at].rfind('/').unwrap_or(0)..at + 3, "");
    }
    // Envoy does not go further with a path of slashes alone.
    while path.contains("//") && path != "//" {
        path = path.replace("//", "/");
    }
    path + query
}
