//! Which backend gets a request.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{Cluster, Objects, addresses, backend, expect, gets, ingress, service, until};

pub(crate) fn hosts_and_paths(cluster: &Cluster) -> Result<()> {
    let rules = [
        "- Prefix /a/ near",
        "- Exact /a/b far",
        // cilium/cilium#28852.
        "- ImplementationSpecific /a/[0-9]+ far",
        "shop.example Prefix /a far:http",
        "*.shop.example Prefix / far",
        // cilium/cilium#36276.
        "- Prefix /missing nobody",
        "- Prefix /headless headless",
        "- Exact /é(|$)\"<>^`{}[]'*;@ far",
    ];
    let mut headless = service("headless", &json!({"app": "far"}));
    headless["spec"]["clusterIP"] = "None".into();
    let mut own = ingress("paths", &rules, &[]);
    let file = Objects::new(cluster, "paths", &[own.clone(), headless.clone()])?;
    let to = addresses(cluster, "demo/cilium-ingress-paths", false, 1)?.cluster_ip;
    let check = |all: &[(&str, &str, &str)]| {
        all.iter().try_for_each(|(host, path, wanted)| {
            gets(&cluster.client, to, &format!("GET {path}\nhost: {host}"), wanted).map(drop)
        })
    };
    check(&[
        ("other", "/a", "near"),
        ("other", "/a/b/", "near"),
        ("other", "/ab", "404"),
        ("other", "/a/b?c", "far"),
        ("other", "/a/17", "far"),
        ("other", "/a/../admin", "404"),
        ("other", "/a/..%2fadmin", "400"),
        ("other", "/a/b%2F%2e%2E%5C..%2Fadmin", "400"),
        ("shop.example", "/a/b%2f..", "400"),
        ("other", "/a/group%2Fproject..git?next=..%2f", "near"),
        ("other", "/%C3%A9(|$)\"<>^`{}[]'*;@", "far"),
        ("other", "/missing", "503"),
        ("other", "/headless", "far"),
        ("Shop.Example:8080", "/a/1/2", "far"),
        ("shop.example", "/b", "404"),
        ("shop.example.", "/a", "far"),
        ("eu.shop.example:80", "/b", "far"),
        ("eu.shop.example.:80", "/b", "far"),
        ("a.eu.shop.example", "/b", "404"),
        ("a.eu.shop.example", "/a", "near"),
    ])?;
    let mut upgraded =
        until(&cluster.client, to, "GET /a\nconnection: upgrade\nupgrade: websocket", 101).context("a WebSocket")?;
    std::io::Write::write_all(upgraded.0.get_mut(), b"ping\n")?;
    ensure!(std::io::BufRead::lines(upgraded.0).next().transpose()?.as_deref() == Some("ping"));
    own["spec"]["defaultBackend"] = backend("near");
    // cilium/cilium#48460.
    headless["spec"]["selector"] = json!({"app": "nobody"});
    file.change(&[own, headless])?;
    check(&[
        ("other", "/ab", "near"),
        ("shop.example", "/b", "near"),
        ("shop.example", "/a", "far"),
        ("other", "/headless", "503"),
    ])
}

/// cilium/cilium#32467 is the longest path among several Ingresses.
pub(crate) fn shared_ones_add_up_and_a_mistake_stays_with_its_own(cluster: &Cluster) -> Result<()> {
    let shared = |name: &str, rule: &str, created: &str| {
        let mut object = ingress(name, &[rule], &[("loadbalancer-mode", "shared")]);
        object["metadata"]["creationTimestamp"] = format!("{created}-01-01T00:00:00Z").into();
        object
    };
    let mut objects = vec![
        shared("root", "one.example Prefix / near", "2020"),
        shared("longer", "one.example Prefix /api far", "2021"),
        shared("later", "one.example Prefix / far", "2022"),
        shared("broken", "one.example ImplementationSpecific /( far", "2019"),
        shared("foreign", "two.example Prefix / far", "2019"),
        shared("classless", "three.example Prefix / far", "2019"),
    ];
    (objects[4]["spec"]["ingressClassName"], objects[5]["spec"]["ingressClassName"]) = ("nginx".into(), Value::Null);
    let file = Objects::new(cluster, "shared", &objects)?;
    let to = addresses(cluster, "kube-system/cilium-ingress", false, 1)?.cluster_ip;
    gets(&cluster.client, to, "GET /api/1\nhost: one.example", "far")?;
    let mut connection = until(&cluster.client, to, "GET /\nhost: two.example", 404)?;
    ensure!(expect(&mut connection, "GET /\nhost: one.example", 200)?.body.starts_with("near"));
    expect(&mut connection, "GET /\nhost: three.example", 404)?;
    cluster.shows("statedb show alarms", "Ingress demo/later: the path / of one.example goes to demo/near")?;
    cluster.shows("statedb show alarms", "spec.rules[0].http.paths[0].path: \"/(\" is not a regular expression")?;
    let metadata = json!({"name": "cilium", "annotations": {"ingressclass.kubernetes.io/is-default-class": "true"}});
    objects.push(json!({"apiVersion": "networking.k8s.io/v1", "kind": "IngressClass", "metadata": metadata}));
    let mut guarded = shared("guarded", "one.example Prefix /admin near", "2023");
    guarded["metadata"]["annotations"]["nginx.ingress.kubernetes.io/auth-url"] = "https://login.example".into();
    objects.push(shared("everything", "one.example ImplementationSpecific /.* near", "2023"));
    file.change(&[&objects[..], &[guarded.clone()]].concat())?;
    gets(&cluster.client, to, "GET /\nhost: three.example", "far")?;
    gets(&cluster.client, to, "GET /admin\nhost: one.example", "403").context("a login that is missing")?;
    cluster.shows("statedb show alarms", "add the annotation `causeway/waive: auth-url`")?;
    guarded["metadata"]["annotations"]["causeway/waive"] = "auth-url".into();
    file.change(&[&objects[..], &[guarded]].concat())?;
    gets(&cluster.client, to, "GET /admin\nhost: one.example", "near")?;
    expect(&mut connection, "GET /\nhost: two.example", 404)?;
    let socket = cluster.mesh.node("east-1")?.socket.with_file_name("hubble.sock");
    let filters = "--protocol http --http-status 200 --from-pod demo/far --last 1000";
    cluster
        .shows(&format!("hubble observe --server unix://{} {filters}", socket.display()), "GET http://three.example/")
}
