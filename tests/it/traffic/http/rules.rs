//! What rules mean together, and when they change.

use anyhow::{Context, Result, ensure};
use serde_json::json;
use testbed::demo::SETTLE;
use testbed::http::{PORT, Server, header};
use testbed::wait_until;

use super::{Cluster, Policy, allow, allow_at, expect, from, serve, spec, until};

pub(crate) fn add_up(cluster: &Cluster) -> Result<()> {
    let Cluster { client, near, far, nodes, .. } = cluster;
    let (_server, to) = (serve(far, "far")?, far.at(false, PORT));
    let path = |path: &str| allow(&json!([{"path": path}]));
    let mut range = from("client", path("/range"));
    range["toPorts"][0]["ports"][0] = json!({"port": "7000", "endPort": 9000, "protocol": "TCP"});
    let mut of_cluster = path("/cluster");
    of_cluster["fromEntities"] = json!(["cluster"]);
    let whole = json!({"fromEndpoints": [{"matchLabels": {"app": "near"}}]});
    let policy = Policy::new(cluster, &[spec("app=far", "ingress", &[path("/any"), range, of_cluster, whole])])?;
    let mut connection = until(client, to, "GET /other", 403)?;
    ["GET /any", "GET /range", "GET /cluster"]
        .iter()
        .try_for_each(|request| expect(&mut connection, request, 200).map(drop))?;
    expect(&mut until(&nodes[0], to, "GET /cluster", 200)?, "GET /range", 403)?;
    until(near, to, "GET /other", 200).context("a rule without layer 7 allows every request")?;
    let explain = format!("policy explain {} {} {PORT} --http-path", client.ip(false), far.ip(false));
    cluster.shows(&format!("{explain} /range"), "path /range, by demo/http")?;
    cluster.shows(&format!("{explain} /other"), "no rule allows this request")?;
    let mut open = spec("app=far", "ingress", &[path("/any")]);
    open["enableDefaultDeny"] = json!({"ingress": false});
    policy.change(&[open])?;
    until(client, to, "GET /other", 200).context("without default deny").map(drop)
}

pub(crate) fn headers_are_changed(cluster: &Cluster) -> Result<()> {
    let Cluster { client, near, mesh, .. } = cluster;
    let (_server, to) = (serve(near, "near")?, near.at(false, PORT));
    let actions = ["LOG", "ADD", "DELETE", "REPLACE"]
        .map(|it| json!({"name": format!("x-{it}"), "value": "100%", "mismatch": it}));
    let token = json!({"name": "x-token", "secret": {"name": "token"}});
    let rules = json!([{"path": "/changed", "headerMatches": actions}, {"path": "/secret", "headerMatches": [token]}]);
    let _policy = Policy::new(cluster, &[spec("app=client", "egress", &[allow(&rules)])])?;
    let mut connection = until(client, to, "GET /other", 403)?;
    let mut arrives = |headers: &str| -> Result<Vec<String>> {
        let body = expect(&mut connection, &format!("GET /changed\n{headers}"), 200)?.body;
        let ours = body.lines().filter(|line| line.starts_with("x-") && !line.starts_with("x-forwarded-proto"));
        let mut lines: Vec<_> = ours.map(str::to_owned).collect();
        lines.sort();
        Ok(lines)
    };
    let got = arrives("x-log: a\nx-add: a\nx-delete: a\nx-replace: a")?;
    ensure!(got == ["x-add: 100%", "x-add: a", "x-log: a", "x-replace: 100%"], "{got:?}");
    let got = arrives("x-add: 100%\nx-delete: 100%")?;
    ensure!(got == ["x-add: 100%", "x-delete: 100%", "x-replace: 100%"], "{got:?}");
    let got = arrives("x-add: 100%\nx-delete: a\nx-delete: 100%\nx-replace: a\nx-replace: 100%")?;
    ensure!(got == ["x-add: 100%", "x-replace: 100%"], "of repeated headers the server gets {got:?}");
    expect(&mut connection, "GET /secret\nx-token: any", 403)?;
    cluster.shows("status", "cannot read the Secret demo/token: there is none")?;
    for value in ["first", "second"] {
        let metadata = json!({"namespace": "demo", "name": "token"});
        let secret =
            json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": {"value": value}});
        mesh.manifests("east")?.write("token.yaml", &secret.to_string())?;
        wait_until("the Secret counts", SETTLE, || {
            expect(&mut connection, &format!("GET /secret\nx-token: {value}"), 200)
        })?;
    }
    expect(&mut connection, "GET /secret\nx-token: first", 403)?;
    // Behind a proxy that has ended TLS, the server must still see that.
    let answer = expect(&mut connection, "GET /changed\nx-forwarded-proto: https\nx-forwarded-for: 192.0.2.1", 200)?;
    let head = answer.body.split_once('\n').unwrap_or_default().1;
    let forwarded = ["x-forwarded-proto", "x-forwarded-for", "x-request-id"].map(|name| header(head, name));
    ensure!(forwarded == [Some("https"), Some("192.0.2.1"), None] && !answer.head.contains("envoy"), "{answer:?}");
    mesh.manifests("east")?.remove("token.yaml")
}

pub(crate) fn hold_for_open_connections(cluster: &Cluster) -> Result<()> {
    let Cluster { client, near, far, .. } = cluster;
    let (_server, to) = (serve(far, "far")?, far.at(false, PORT));
    let mut before = until(client, to, "GET /b", 200)?;
    let path = |path: &str| allow(&json!([{"path": path}]));
    let policy = Policy::new(cluster, &[spec("app=far", "ingress", &[path("/a")])])?;
    let [mut of_client, mut of_near] = [until(client, to, "GET /b", 403)?, until(near, to, "GET /b", 403)?];
    ensure!(before.ask("GET /b").is_err(), "a connection from before the rule passes Envoy by");
    policy.change(&[spec("app=far", "ingress", &[path("/b")]), spec("app=far", "ingress", &[path("/c")])])?;
    until(client, to, "GET /b", 200)?;
    for (request, status) in [("GET /a", 403), ("GET /b", 200), ("GET /c", 200)] {
        expect(&mut of_client, request, status)?;
    }
    // The two peers come to differ, so one of them gets another listener.
    policy.change(&[spec("app=far", "ingress", &[path("/b"), path("/c"), from("near", path("/d"))])])?;
    until(near, to, "GET /d", 200)?;
    expect(&mut of_client, "GET /d", 403)?;
    let port = of_near.0.get_ref().local_addr()?.port();
    ensure!(of_near.ask("GET /b").is_err(), "a connection stays with the rules of others");
    // The earlier listener has not seen that reset, and still has a socket with these ports.
    drop(of_near);
    expect(&mut super::ways::connect_from(near, port, to)?, "GET /d", 200)?;
    // cilium/cilium#33880: the server closes its side of a connection that the client keeps.
    expect(&mut of_client, "GET /c", 200)?;
    far.run(&format!("ss --kill --tcp state established sport = :{PORT}"))?;
    wait_until("the server's connections are gone", SETTLE, || {
        let left = cluster.nodes[1].run(&format!("ss --no-header --tcp state established dport = :{PORT}"))?;
        ensure!(left.is_empty(), "{left}");
        Ok(())
    })?;
    expect(&mut of_client, "GET /c", 200).map(drop)
}

pub(crate) fn a_refused_one_closes_only_its_listener(cluster: &Cluster) -> Result<()> {
    let Cluster { client, near, .. } = cluster;
    let _servers = [serve(near, "near")?, Server::start(&near.netns, "near", PORT + 1)?];
    let other = allow_at(PORT + 1, &json!({"rules": {"http": [{"path": "/a"}]}}));
    let with = |path: &str| [spec("app=near", "ingress", &[allow(&json!([{"path": path}])), other.clone()])];
    let policy = Policy::new(cluster, &with("/a"))?;
    let mut connection = until(client, near.at(false, PORT), "GET /b", 403)?;
    // RE2 repeats at most 1,000 times.
    policy.change(&with("/b{1001}"))?;
    cluster.shows("status", "Envoy refuses the routes")?;
    wait_until("the rule from before is gone", SETTLE, || expect(&mut connection, "GET /a", 403))?;
    until(client, near.at(false, PORT + 1), "GET /a", 200)?;
    policy.change(&with(r"/a|\pL{1000}"))?;
    cluster.shows("status", "too large for Envoy")?;
    expect(&mut connection, "GET /a", 403)?;
    policy.change(&with("/b"))?;
    wait_until("the alarm ends", SETTLE, || {
        expect(&mut connection, "GET /b", 200).and_then(|_| cluster.causeway("status"))
    })
    .map(drop)
}
