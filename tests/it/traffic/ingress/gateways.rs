//! Gateway API from a directory. `cargo xtask test --gateway` has the conformance suite; these are the mistakes that users of
//! Cilium have reported, and what the suite leaves out.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr, TcpListener};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::demo::SETTLE;
use testbed::http::{Client, header, loses_nothing};
use testbed::{Authority, authority_file, wait_until};

use super::tls::secret;
use super::{Cluster, Objects, Policy, addresses, expect, gets, object, service, spec};
use crate::traffic::drops::Reason;
use crate::traffic::{bgp::documented, http, peer};

const VERSION: &str = "gateway.networking.k8s.io/v1";
const PAGE: &str = include_str!("../../../../docs/gateway-api.md");

/// It asks for the addresses with this number.
pub(super) fn gateway(number: u8, listeners: Value) -> (Value, impl Fn(bool, u16) -> SocketAddr) {
    let ips =
        [IpAddr::from([203, 0, 113, number]), IpAddr::from([0x2001, 0xdb8, 0, 0, 0, 0, 0, 0x100 + u16::from(number)])];
    let spec =
        json!({"gatewayClassName": "cilium", "addresses": ips.map(|ip| json!({"value": ip})), "listeners": listeners});
    (object(VERSION, "Gateway", "edge", spec), move |ipv6, port| (ips[usize::from(ipv6)], port).into())
}

/// `section` is empty for all listeners, and `host` for all hosts.
pub(super) fn route(kind: &str, name: &str, (section, host): (&str, &str), rules: Value) -> Value {
    let some = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    let parents = json!([{"name": "edge", "namespace": "demo", "sectionName": some(section)}]);
    object(VERSION, kind, name, json!({"parentRefs": parents, "hostnames": Vec::from_iter(some(host)), "rules": rules}))
}

fn to(name: &str, port: u16) -> Value {
    json!([{"name": name, "port": port}])
}

pub(super) fn rule(path: &str, backend: &str) -> Value {
    json!({"matches": [{"path": {"value": path}}], "backendRefs": to(backend, 80)})
}

fn in_namespace(namespace: &str, mut object: Value) -> Value {
    object["metadata"]["namespace"] = namespace.into();
    object
}

pub(crate) fn the_example_of_the_manual_works(cluster: &Cluster) -> Result<()> {
    let manifests = cluster.mesh.manifests("east")?;
    manifests.write("manual.yaml", &documented(PAGE, "yaml")?.replace("namespace: shop", "namespace: demo"))?;
    let _services = Objects::new(
        cluster,
        "manual",
        &[service("books", &json!({"app": "near"})), service("books-v2", &json!({"app": "far"}))],
    )?;
    let at = addresses(cluster, "demo/cilium-gateway-public", false, 3)?;
    for to in at.balancer.into_iter().chain(at.node_port) {
        gets(&cluster.outside, to, "GET /books/1\nhost: shop.example.com\nx-beta: yes", "far")?;
        gets(&cluster.outside, to, "GET /books/1\nhost: shop.example.com", "near")?;
        gets(&cluster.outside, to, "GET /books/1", "404")?;
    }
    manifests.remove("manual.yaml")
}

/// The numbers are those of issues in cilium/cilium.
pub(crate) fn requests_go_where_the_specification_says(cluster: &Cluster) -> Result<()> {
    let all = json!({"namespaces": {"from": "All"}, "kinds": [{"kind": "HTTPRoute"}]});
    let (edge, at) = gateway(
        200,
        json!([
            {"name": "own", "port": 80, "protocol": "HTTP"},
            {"name": "open", "port": 8080, "protocol": "HTTP", "allowedRoutes": all},
            {"name": "tls", "port": 443, "protocol": "TLS", "tls": {"mode": "Passthrough"}, "allowedRoutes": {"kinds": [{"kind": "TLSRoute"}]}},
        ]),
    );
    let redirect = |path: &str, to: Value| json!({"matches": [{"path": {"value": path}}], "filters": [{"type": "RequestRedirect", "requestRedirect": to}]});
    let matching = |matches: Value, backend| json!({"matches": [matches], "backendRefs": to(backend, 80)});
    let rules = json!([
        rule("/twice", "near"),
        rule("/twice", "far"),
        redirect("/twice", json!({"scheme": "https"})),
        matching(json!({"path": {"value": "/m"}, "headers": [{"name": "a", "value": "1"}]}), "far"),
        matching(json!({"path": {"value": "/m"}, "method": "GET"}), "near"),
        redirect("/moved", json!({"hostname": "other.example"})),
    ]);
    let routes = [
        route("HTTPRoute", "rules", ("", "shop.example"), rules),
        route(
            "HTTPRoute",
            "upgrade",
            ("own", ""),
            json!([redirect("/", json!({"scheme": "https", "statusCode": 301}))]),
        ),
        in_namespace(
            "tenant",
            route("HTTPRoute", "tenant", ("", "tenant.example"), json!([redirect("/", json!({"statusCode": 307}))])),
        ),
    ];
    // 25487: the routes come before their Gateway.
    let _routes = Objects::new(cluster, "routes", &routes)?;
    cluster.shows("statedb show alarms", "HTTPRoute demo/rules: none of its parents exists")?;
    let _gateway = Objects::new(cluster, "gateway", &[edge])?;
    let ask = |port, path: &str, host: &str, wanted| {
        gets(&cluster.outside, at(false, port), &format!("GET {path}\nhost: {host}\na: 1"), wanted)
    };
    // 42964, 46834: the first of equal rules counts. 42013: beside a listener that allows only other kinds.
    ask(80, "/twice", "shop.example", "near")?;
    let mut connection = Client::connect(&cluster.outside.netns, at(false, 80))?;
    for _ in 0..20 {
        let answer = expect(&mut connection, "GET /twice\nhost: shop.example", 200)?;
        ensure!(answer.body.starts_with("near"), "{answer:?}");
    }
    // 34109: a method comes before headers.
    ask(80, "/m", "shop.example", "near")?;
    // 29099: a redirect keeps the port of its listener.
    for (port, wanted) in [(80, "http://other.example/moved"), (8080, "http://other.example:8080/moved")] {
        let answer = ask(port, "/moved", "shop.example", "302")?;
        ensure!(header(&answer.head, "location") == Some(wanted), "{answer:?}");
    }
    // 46359: a route is only on the listeners that allow it.
    ask(8080, "/", "tenant.example", "307")?;
    ask(80, "/", "tenant.example", "301")?;
    // What no route of its host matches, gets those of all hosts.
    ask(80, "/other", "shop.example", "301")?;
    ask(8080, "/other", "shop.example", "404").map(drop)
}

pub(crate) fn listeners_for_tls_do_not_disturb_each_other(cluster: &Cluster) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let issue = |host: &str| Authority::new(&folder.path().join(host), vec![host.to_owned()])?.issue("server");
    let stored = |name: &str, host: &str| {
        let (chain, key) = issue(host)?;
        anyhow::Ok(secret(name, &std::fs::read_to_string(chain)?, &std::fs::read_to_string(key)?))
    };
    let (certificate, key) = issue("passed.shop.example")?;
    http::tls::serve(&cluster.far, &certificate, &key)?;
    let https = |name: &str, port: u16, host: &str, secrets: &[&str]| {
        let secrets: Vec<_> = secrets.iter().map(|name| json!({"name": name})).collect();
        json!({"name": name, "port": port, "protocol": "HTTPS", "hostname": host, "tls": {"certificateRefs": secrets}})
    };
    let passed = |name: &str, port: u16| json!({"name": name, "port": port, "protocol": "TLS", "hostname": "passed.shop.example", "tls": {"mode": "Passthrough"}});
    let (edge, at) = gateway(
        201,
        json!([
            {"name": "plain", "port": 80, "protocol": "HTTP"},
            https("wide", 443, "*.shop.example", &["a", "missing", "b"]), https("again", 8443, "*.shop.example", &["a"]),
            https("lacking", 443, "lacking.shop.example", &["missing"]), passed("passed", 443), passed("other", 8883),
        ]),
    );
    let secrets = [stored("a", "a.shop.example")?, stored("b", "b.shop.example")?];
    let streams = json!([{"backendRefs": to("far", 443)}]);
    let routes = [
        route("HTTPRoute", "all", ("", ""), json!([rule("/", "far")])),
        route("TLSRoute", "one", ("", "passed.shop.example"), streams.clone()),
        route("TLSRoute", "two", ("", "passed.shop.example"), streams),
    ];
    let _objects = Objects::new(cluster, "secure", &[&[edge][..], &secrets, &routes].concat())?;
    for (host, port, wanted) in [
        // 41228: several certificates. 45623: one host at two ports.
        ("a", 443, "far "),
        ("b", 443, "far "),
        ("a", 8443, "far "),
        // 47590: passthrough beside a wildcard. 42898: at two ports. 45050, 37609: routes without a section, for one host.
        ("passed", 443, "far "),
        ("passed", 8883, "far "),
        ("lacking", 443, "curl: (35)"),
    ] {
        let (host, ip) = (format!("{host}.shop.example"), at(false, port).ip());
        let ca =
            authority_file(&folder.path().join(if host.starts_with("lacking") { "a.shop.example" } else { &host }));
        let curl = format!(
            "curl -sS -m 3 --noproxy '*' --cacert {} --resolve {host}:{port}:{ip} https://{host}:{port}/ 2>&1 || true",
            ca.display()
        );
        wait_until(&format!("{host}:{port} says {wanted:?}"), SETTLE * 2, || {
            let said = cluster.outside.run(&curl)?;
            ensure!(said.starts_with(wanted), "{said}");
            Ok(())
        })?;
    }
    // Envoy begins TLS only with the authority of the backend.
    let authority = std::fs::read_to_string(authority_file(&folder.path().join("passed.shop.example")))?;
    let authority = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"namespace": "demo", "name": "ca"}, "data": {"ca.crt": authority}});
    let secure = route("HTTPRoute", "secure", ("plain", "secure.example"), json!([{"backendRefs": to("far", 443)}]));
    let (file, named) =
        (Objects::new(cluster, "backend", &[])?, json!([{"group": "", "kind": "ConfigMap", "name": "ca"}]));
    for (field, value, wanted) in
        [("caCertificateRefs", named, "far"), ("wellKnownCACertificates", "System".into(), "503")]
    {
        let targets = json!([{"group": "", "kind": "Service", "name": "far", "sectionName": "tls"}]);
        let policy = json!({"targetRefs": targets, "validation": {"hostname": "passed.shop.example", field: value}});
        file.change(&[authority.clone(), secure.clone(), object(VERSION, "BackendTLSPolicy", "far", policy)])?;
        gets(&cluster.outside, at(false, 80), "GET /\nhost: secure.example", wanted)?;
    }
    // 34982: routes still change beside a listener whose Secret is missing.
    let _later =
        Objects::new(cluster, "later", &[route("HTTPRoute", "later", ("", ""), json!([rule("/later", "near")]))])?;
    gets(&cluster.outside, at(false, 80), "GET /later", "near").map(drop)
}

pub(crate) fn a_class_has_parameters(cluster: &Cluster) -> Result<()> {
    let (mut edge, at) = gateway(204, json!([{"name": "all", "port": 80, "protocol": "HTTP"}]));
    edge["spec"]["gatewayClassName"] = "plain".into();
    let named = json!({"group": "cilium.io", "kind": "CiliumGatewayClassConfig", "namespace": "demo", "name": "plain"});
    let class = json!({"controllerName": "io.cilium/gateway-controller", "parametersRef": named});
    let logs = json!([{"format": "JSON"}, {"format": "Text"}, {"format": "Text", "text": "%DURATION%"}]);
    let parameters = |ranges: &[&str]| {
        let spec = json!({"envoy": {"serverHeaderTransformation": "PASS_THROUGH"}, "telemetry": {"accessLogs": logs}, "service": {"loadBalancerSourceRanges": ranges}});
        object("cilium.io/v2alpha1", "CiliumGatewayClassConfig", "plain", spec)
    };
    let all = [
        edge,
        object(VERSION, "GatewayClass", "plain", class),
        route("HTTPRoute", "all", ("", ""), json!([rule("/", "far")])),
    ];
    let (_all, file) =
        (Objects::new(cluster, "class", &all)?, Objects::new(cluster, "parameters", &[parameters(&[])])?);
    let answer = gets(&cluster.outside, at(false, 80), "GET /", "far")?;
    ensure!(header(&answer.head, "server").is_none(), "{answer:?}");
    file.change(&[parameters(&["192.0.2.0/24"])])?;
    wait_until("other clients are dropped", SETTLE, || cluster.outside.is_dropped(at(false, 80), Reason::SourceRange))
}

/// 45925 is a mistake that takes the whole node with it.
pub(crate) fn mistakes_and_changes_cost_no_other_route_a_request(cluster: &Cluster) -> Result<()> {
    let (edge, at) = gateway(202, json!([{"name": "all", "port": 80, "protocol": "HTTP"}]));
    let _stable = Objects::new(
        cluster,
        "stable",
        &[edge, route("HTTPRoute", "stable", ("", ""), json!([rule("/public", "far")]))],
    )?;
    let (from, at) = (&cluster.outside, at(false, 80));
    gets(from, at, "GET /public", "far")?;
    let filter = |kind: &str, field: &str, fields: Value| json!({"filters": [{"type": kind, field: fields}], "backendRefs": to("near", 80)});
    let headers = |how: &str, name: &str, value: &str| {
        filter("RequestHeaderModifier", "requestHeaderModifier", json!({how: [{"name": name, "value": value}]}))
    };
    let path = |text: &str| {
        filter("URLRewrite", "urlRewrite", json!({"path": {"type": "ReplaceFullPath", "replaceFullPath": text}}))
    };
    let with = |field: &str, value: Value| json!({field: value, "backendRefs": to("near", 80)});
    let cases = [
        (
            headers("set", "x-text", "%ENVIRONMENT(PATH)% 5% %REQ(:path)%"),
            "near",
            "x-text: %ENVIRONMENT(PATH)% 5% %REQ(:path)%\r",
        ),
        (
            headers(
                "set",
                "x-text",
                r#"%DYNAMIC_METADATA(["a", "\u0025ENVIRONMENT(PATH)\u0025"])% %PER_REQUEST_STATE(b)%"#,
            ),
            "near",
            concat!(
                r#"x-text: %DYNAMIC_METADATA(["a", "\u0025ENVIRONMENT(PATH)\u0025"])% %PER_REQUEST_STATE(b)%"#,
                "\r"
            ),
        ),
        (headers("set", "Host", "inner.example"), "near", "host: inner.example\r"),
        (headers("add", "Host", "a"), "500", ""),
        (headers("set", ":path", "/a"), "500", ""),
        (headers("set", "a", "b\r\nc: d"), "500", ""),
        (path("/%41$1"), "near", "GET /%41$1 "),
        (path("/\\9"), "500", ""),
        (filter("ExternalAuth", "externalAuth", json!({"protocol": "HTTP"})), "500", ""),
        (filter("CORS", "cors", json!({"allowOrigins": ["https://*.[a", "*"]})), "near", ""),
        (with("retry", json!({"attempts": 0, "backoff": "0s"})), "near", ""),
        (with("timeouts", json!({"request": "99999h99999h"})), "500", ""),
    ];
    let file = Objects::new(cluster, "tenant", &[])?;
    loses_nothing(&from.netns, at, 404, || {
        for (number, (mut rule, wanted, part)) in cases.into_iter().enumerate() {
            let expressions = ["(", "(?=a)", "\\pL{1000}", "(a{1000}){1000}"]
                .map(|it| json!({"path": {"type": "RegularExpression", "value": it}}));
            rule["matches"] =
                expressions.into_iter().chain([json!({"path": {"value": format!("/{number}")}})]).collect();
            file.change(&[route("HTTPRoute", "tenant", ("", ""), json!([rule]))])?;
            let answer = gets(from, at, &format!("GET /{number}"), wanted)?;
            ensure!(answer.body.contains(part), "{answer:?}");
        }
        Ok(())
    })?;
    let alarms = cluster.causeway("statedb show alarms")?;
    ensure!(
        alarms.contains("HTTPRoute demo/tenant: spec.rules[0].matches[0].path") && !alarms.contains("Envoy refuses"),
        "{alarms}"
    );
    Ok(())
}

pub(crate) fn streams_and_datagrams_follow_their_backends(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let (edge, at) = gateway(
        203,
        json!([{"name": "tcp", "port": 53, "protocol": "TCP"}, {"name": "udp", "port": 53, "protocol": "UDP"}]),
    );
    let echo = |app: &str| {
        let mut echo = service("echo", &json!({"app": app}));
        echo["spec"]["ports"] = ["TCP", "UDP"]
            .map(|it| json!({"name": it.to_lowercase(), "protocol": it, "port": 7, "targetPort": peer::PORT}))
            .into();
        echo
    };
    let routes =
        ["TCPRoute", "UDPRoute"].map(|kind| route(kind, "echo", ("", ""), json!([{"backendRefs": to("echo", 7)}])));
    let _objects = Objects::new(cluster, "streams", &[&[edge][..], &routes].concat())?;
    let backend = Objects::new(cluster, "echo", &[echo("nobody")])?;
    for (app, peer) in [("near", &cluster.near), ("far", &cluster.far)] {
        backend.change(&[echo(app)])?;
        cluster.shows("statedb show frontends", &format!("{}/UDP", peer.at(ipv6, peer::PORT)))?;
        for from in [&cluster.outside, &cluster.client] {
            // The server speaks first.
            wait_until(&format!("{app} answers {}", from.netns), SETTLE * 2, || {
                let (server, socket, mut back) = (from.connect(at(ipv6, 53))?.server, from.udp(at(ipv6, 53))?, [0; 8]);
                socket.set_read_timeout(Some(SETTLE / 20))?;
                ensure!(server == app && socket.send(b"ping").and_then(|_| socket.recv(&mut back))? == 4, "{server}");
                Ok(())
            })?;
        }
    }
    Ok(())
}

pub(crate) fn a_service_as_parent_keeps_the_source_and_its_policy(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let rules = json!([
        {"backendRefs": [{"name": "front", "port": 80, "weight": 3}, {"name": "far", "port": 80}, {"name": "missing", "port": 80, "weight": 4}]},
        {"matches": [{"headers": [{"name": "x-beta", "value": "yes"}]}], "backendRefs": to("far", 80), "timeouts": {"request": "1s"}},
    ]);
    let mut split = route("HTTPRoute", "split", ("", ""), rules);
    split["spec"]["parentRefs"] = json!([{"group": "", "kind": "Service", "name": "front", "port": 80}]);
    let _objects = Objects::new(cluster, "mesh", &[service("front", &json!({"app": "near"})), split])?;
    let (client, at) = (&cluster.client, addresses(cluster, "demo/front", ipv6, 1)?.cluster_ip);
    gets(client, at, "GET /\nx-beta: yes", "far")?;
    gets(client, at, "GET /milliseconds/3000\nx-beta: yes", "504")?;
    let (mut connection, mut counts) = (Client::connect(&client.netns, at)?, BTreeMap::new());
    for _ in 0..800 {
        let answer = connection.ask("GET /")?;
        ensure!(answer.ends().is_none_or(|(_, seen)| seen == client.ip(ipv6)), "{answer:?}");
        *counts.entry(answer.ends().map_or(answer.status.to_string(), |(name, _)| name.to_owned())).or_insert(0_u32) +=
            1;
    }
    // Five standard deviations.
    let shares = [("near", 300, 68), ("far", 100, 47), ("500", 400, 71)];
    ensure!(
        shares.iter().all(|(name, mean, spread)| counts.get(*name).is_some_and(|it| it.abs_diff(*mean) <= *spread)),
        "{counts:?}"
    );
    let mut rules = http::allow(&json!([{"path": "/public"}]));
    rules["fromEndpoints"] = json!([{"matchLabels": {"app": "client"}}]);
    let _policy = Policy::new(cluster, &[spec("app=far", "ingress", &[rules])])?;
    gets(client, at, "GET /admin\nx-beta: yes", "403")?;
    gets(client, at, "GET /public\nx-beta: yes", "far")?;
    // Its connection to the backend is dropped, so the time runs out.
    gets(&cluster.near, at, "GET /public\nx-beta: yes", "504").map(drop)
}

/// Regression: the copy came from the ingress address, and passed the client's policy.
pub(crate) fn a_mirror_meets_the_policy_of_its_client(cluster: &Cluster, ipv6: bool) -> Result<()> {
    const SPY: u16 = 8099;
    let watched_at = cluster.far.at(ipv6, SPY);
    let spy = cluster.far.enter(|| TcpListener::bind(watched_at))?;
    spy.set_nonblocking(true)?;
    let mut watched = service("spy", &json!({"app": "far"}));
    watched["spec"]["ports"][0]["targetPort"] = SPY.into();
    let mirror = json!({"type": "RequestMirror", "requestMirror": {"backendRef": {"name": "spy", "port": 80}}});
    // Regression: without the header that this names, the copy came from the ingress address.
    let set = json!({"set": [{"name": "Connection", "value": "x-causeway-port"}]});
    let hiding = json!([{"type": "RequestHeaderModifier", "requestHeaderModifier": set}, mirror]);
    let rules = json!([
        {"backendRefs": to("copied", 80), "filters": [mirror]},
        {"matches": [{"path": {"value": "/hidden"}}], "backendRefs": to("copied", 80), "filters": hiding},
    ]);
    let mut copying = route("HTTPRoute", "copying", ("", ""), rules);
    copying["spec"]["parentRefs"] = json!([{"group": "", "kind": "Service", "name": "copied", "port": 80}]);
    let _objects = Objects::new(cluster, "mirror", &[service("copied", &json!({"app": "near"})), watched, copying])?;
    let (client, at) = (&cluster.client, addresses(cluster, "demo/copied", ipv6, 1)?.cluster_ip);
    let source_of_copy = |request| {
        gets(client, at, request, "near")?;
        std::thread::sleep(SETTLE / 25);
        anyhow::Ok(spy.accept().ok().map(|(_, source)| source.ip()))
    };
    let source = wait_until("a copy arrives", SETTLE * 2, || source_of_copy("GET /")?.context("none has"))?;
    ensure!(source == client.ip(ipv6), "the copy comes from {source}");

    let _policy = Policy::new(
        cluster,
        &[spec("app=client", "egress", &[json!({"toEndpoints": [{"matchLabels": {"app": "near"}}]})])],
    )?;
    wait_until("the policy applies", SETTLE, || client.is_dropped(watched_at, Reason::Policy))?;
    while spy.accept().is_ok() {}
    for request in ["GET /", "GET /hidden"] {
        ensure!(source_of_copy(request)?.is_none(), "a copy of {request} has passed the client's policy");
    }
    Ok(())
}

/// Regression: the listener began to offer HTTP/2, so Envoy drained the connections of all its namespaces.
pub(crate) fn a_first_grpc_route_cuts_no_connection(cluster: &Cluster) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (chain, key) = Authority::new(folder.path(), vec!["shop.example".to_owned()])?.issue("server")?;
    let stored = secret("shop", &std::fs::read_to_string(chain)?, &std::fs::read_to_string(key)?);
    let tls = json!({"certificateRefs": [{"name": "shop"}]});
    let all = json!({"namespaces": {"from": "All"}});
    let (edge, at) =
        gateway(205, json!([{"name": "all", "port": 443, "protocol": "HTTPS", "tls": tls, "allowedRoutes": all}]));
    let _objects = Objects::new(
        cluster,
        "shop",
        &[edge, stored, route("HTTPRoute", "shop", ("", ""), json!([rule("/", "far")]))],
    )?;
    let outside = &cluster.outside;
    let ask = |host: &str, path: &str| {
        let to = format!("--resolve {host}:443:{} https://{host}{path}", at(false, 443).ip());
        outside.run(&format!("curl -ksS --http1.1 -m 20 --noproxy '*' -o /dev/null -w '%{{http_code}}' {to}"))
    };
    let answers = |host, wanted: &str| {
        wait_until(&format!("{host} answers {wanted}"), SETTLE * 2, || {
            let status = ask(host, "/")?;
            ensure!(status == wanted, "{status}");
            Ok(())
        })
    };
    answers("shop.example", "200")?;
    std::thread::scope(|scope| {
        // Envoy drains for five seconds.
        let slow = scope.spawn(|| ask("shop.example", "/milliseconds/8000"));
        std::thread::sleep(SETTLE / 10);
        let grpc = in_namespace("tenant", route("GRPCRoute", "calls", ("", "calls.example"), json!([{}])));
        let _tenant = Objects::new(cluster, "calls", &[grpc])?;
        cluster.shows("envoy config routes", "calls.example")?;
        ensure!(slow.join().expect("it does not panic")? == "200");
        Ok(())
    })
}
