//! CiliumEnvoyConfigs that people write.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::demo::SETTLE;
use testbed::http::PORT;
use testbed::wait_until;

use super::{Cluster, Objects, Policy, addresses, gets, ingress, object, service, spec};
use crate::traffic::http::allow_at;

fn typed(name: &str, mut fields: Value) -> Value {
    fields["@type"] = format!("type.googleapis.com/envoy.{name}").into();
    fields
}

/// It adds a header. `/far` goes to that Service, and all else to `cluster`.
fn config(name: &str, service: Option<&str>, cluster: Value) -> Value {
    let filters = json!([
        {"name": "cilium.l7policy", "typedConfig": {"@type": "type.googleapis.com/cilium.L7Policy"}},
        {"name": "router", "typedConfig": typed("extensions.filters.http.router.v3.Router", json!({}))},
    ]);
    let manager = json!({"statPrefix": name, "rds": {"routeConfigName": "routes"}, "httpFilters": filters});
    let manager = typed("extensions.filters.network.http_connection_manager.v3.HttpConnectionManager", manager);
    let route = |prefix: &str, cluster: &Value| json!({"match": {"prefix": prefix}, "route": {"cluster": cluster}});
    let routes = [route("/far", &"demo/far".into()), route("/", &cluster["name"])];
    let host = json!({"name": "all", "domains": ["*"], "routes": routes, "request_headers_to_add": [{"header": {"key": "x-by", "value": name}}]});
    let resources = [
        typed(
            "config.listener.v3.Listener",
            json!({"name": "web", "filter_chains": [{"filters": [{"name": "http", "typed_config": manager}]}]}),
        ),
        typed("config.route.v3.RouteConfiguration", json!({"name": "routes", "virtual_hosts": [host]})),
        typed("config.cluster.v3.Cluster", json!({"name": "demo/far", "type": "EDS"})),
        typed("config.cluster.v3.Cluster", cluster),
    ];
    let (services, backends) =
        (Vec::from_iter(service.map(|name| json!({"name": name}))), json!([{"name": "far", "number": ["http"]}]));
    object(
        "cilium.io/v2",
        "CiliumEnvoyConfig",
        name,
        json!({"services": services, "backendServices": backends, "resources": resources}),
    )
}

/// cilium/cilium#30107 is two objects with different ports of one Service.
pub(crate) fn take_their_services_and_harm_no_other(cluster: &Cluster) -> Result<()> {
    let near = |port: &str| json!({"name": "near", "type": "EDS", "eds_cluster_config": {"service_name": format!("demo/near:{port}")}});
    let services = ["one", "two", "three"].map(|name| service(name, &json!({"app": "near"})));
    let mut configs = [
        config("one", Some("one"), near("80")),
        config("two", Some("two"), near("443")),
        config("three", Some("three"), near("80")),
    ];
    // Only Envoy knows that a domain may stand once.
    configs[1]["spec"]["resources"][1]["virtual_hosts"][0]["domains"] = json!(["*", "*"]);
    configs[2]["spec"]["services"][0]["namespace"] = "bank".into();
    let file = Objects::new(cluster, "configs", &[&services[..], &configs].concat())?;
    let [one, two, three] = ["one", "two", "three"].map(|name| addresses(cluster, &format!("demo/{name}"), false, 1));
    let (one, two, three) = (one?.cluster_ip, two?.cluster_ip, three?.cluster_ip);
    let answer = gets(&cluster.client, one, "GET /far", "far")?;
    ensure!(
        answer.body.contains("x-by: one") && answer.ends() == Some(("far", cluster.client.ip(false))),
        "{answer:?}"
    );
    gets(&cluster.client, one, "GET /", "near")?;
    cluster.shows("statedb show alarms", "CiliumEnvoyConfig demo/two: Envoy refuses the routes")?;
    cluster.shows("statedb show alarms", "can use a Service of another namespace, bank")?;
    gets(&cluster.client, three, "GET /far", "near")?;

    // What Envoy has accepted stays when it refuses a change.
    (configs[0], configs[1]) = (configs[1].clone(), config("two", Some("two"), near("443")));
    (configs[0]["metadata"]["name"], configs[0]["spec"]["services"][0]["name"]) = ("one".into(), "one".into());
    file.change(&[&services[..], &configs].concat())?;
    cluster.shows("statedb show alarms", "CiliumEnvoyConfig demo/one: Envoy refuses the routes")?;
    [one, two].into_iter().try_for_each(|to| gets(&cluster.client, to, "GET /far", "far").map(drop))?;
    configs[1]["spec"]["nodeSelector"] = json!({"matchLabels": {"kubernetes.io/hostname": "east-2"}});
    file.change(&[&services[..], &configs[1..2]].concat())?;
    [one, two].into_iter().try_for_each(|to| gets(&cluster.client, to, "GET /far", "near").map(drop))?;
    gets(&cluster.far, two, "GET /far", "far").map(drop)
}

/// Regression: Envoy kept them warming and answered for no more clusters, so no route of any namespace changed.
pub(crate) fn with_refused_clusters_hold_no_change_back(cluster: &Cluster) -> Result<()> {
    let without_prime = |name: &str| {
        let table = json!({"table_size": 1000});
        config(
            name,
            None,
            json!({"name": "demo/near:80", "type": "EDS", "lb_policy": "MAGLEV", "maglev_lb_config": table}),
        )
    };
    let good = |to: &str| {
        let backends = json!({"name": format!("demo/{to}:80"), "type": "EDS"});
        [service("changing", &json!({"app": "near"})), config("changing", Some("changing"), backends)]
    };
    // An Envoy that is still starting answers for all clusters.
    let file = Objects::new(cluster, "changing", &good("near"))?;
    let at = addresses(cluster, "demo/changing", false, 1)?.cluster_ip;
    gets(&cluster.client, at, "GET /", "near")?;
    let _bad = Objects::new(cluster, "no-primes", &["one", "two", "three"].map(without_prime))?;
    cluster.shows("statedb show alarms", "must be prime")?;
    file.change(&good("far"))?;
    gets(&cluster.client, at, "GET /", "far")?;
    wait_until("each has Envoy's reason", SETTLE, || {
        let alarms = cluster.causeway("statedb show alarms")?;
        ensure!(alarms.lines().filter(|alarm| alarm.contains("must be prime")).count() == 3, "{alarms}");
        Ok(())
    })
}

/// No route that is made for an Ingress or a Gateway is known to be refused, so the object only claims to be made for one.
pub(crate) fn that_are_shared_lose_only_refused_routes(cluster: &Cluster) -> Result<()> {
    let near = json!({"name": "near", "type": "EDS", "eds_cluster_config": {"service_name": "demo/near:80"}});
    let mut shared = config("shared", Some("shared"), near);
    shared["metadata"]["labels"] = json!({"app.kubernetes.io/managed-by": "causeway-operator"});
    let to_far = json!({"cluster": "demo/far"});
    let set_routes = |shared: &mut Value, last: &str| {
        shared["spec"]["resources"][1]["virtual_hosts"][0]["routes"] = json!([
            {"match": {"prefix": "/action"}, "route": to_far, "request_headers_to_remove": ["host"]},
            {"match": {"path_separated_prefix": "/match/"}, "route": to_far},
            {"match": {"prefix": "/far"}, "route": to_far},
            {"match": {"prefix": "/"}, "route": {"cluster": last}},
        ]);
    };
    let service = service("shared", &json!({"app": "near"}));
    set_routes(&mut shared, "near");
    let file = Objects::new(cluster, "shared", &[service.clone(), shared.clone()])?;
    let at = addresses(cluster, "demo/shared", false, 1)?.cluster_ip;
    gets(&cluster.client, at, "GET /far", "far")?;
    gets(&cluster.client, at, "GET /action", "500")?;
    gets(&cluster.client, at, "GET /match/", "near")?;
    cluster.shows("statedb show alarms", "which answers 500")?;
    cluster.shows("statedb show alarms", "which is left out")?;

    set_routes(&mut shared, "demo/far");
    file.change(&[service, shared])?;
    gets(&cluster.client, at, "GET /", "far").map(drop)
}

pub(crate) fn get_the_connections_of_a_rule(cluster: &Cluster) -> Result<()> {
    let Cluster { client, near, .. } = cluster;
    let element = allow_at(PORT, &json!({"listener": {"envoyConfig": {"name": "named"}, "name": "web"}}));
    let _policy = Policy::new(cluster, &[spec("app=client", "egress", &[element])])?;
    cluster.shows("statedb show alarms", "this node has no CiliumEnvoyConfig demo/named with a listener web")?;
    let asked = json!({"name": "asked", "type": "ORIGINAL_DST", "lb_policy": "CLUSTER_PROVIDED"});
    let _file = Objects::new(cluster, "named", &[config("named", None, asked)])?;
    // The alarm comes before the kernel has the policy.
    wait_until("the listener gets a connection", SETTLE * 2, || {
        let answer = gets(client, near.at(false, PORT), "GET /", "near")?;
        ensure!(answer.body.contains("x-by: named"), "{answer:?}");
        Ok(())
    })?;
    for (ipv6, path, server) in [(false, "/", "near"), (true, "/", "near"), (false, "/far", "far")] {
        let answer = gets(client, near.at(ipv6, PORT), &format!("GET {path}"), server)?;
        ensure!(answer.body.contains("x-by: named") && answer.ends() == Some((server, client.ip(ipv6))), "{answer:?}");
    }
    cluster.explains(client, near.at(false, PORT), "the listener web of CiliumEnvoyConfig demo/named")
}

/// Regression: whatever such a listener sent passed the client's HTTP rules, also those for other peers.
pub(crate) fn of_a_rule_meet_the_http_rules_for_other_peers(cluster: &Cluster) -> Result<()> {
    let to = |app: &str, more: Value| {
        let mut element = allow_at(PORT, &more);
        element["toEndpoints"] = json!([{"matchLabels": {"app": app}}]);
        element
    };
    let elements = [
        to("near", json!({"listener": {"envoyConfig": {"name": "leading"}, "name": "web"}})),
        to("far", json!({"rules": {"http": [{"path": "/far/open"}]}})),
    ];
    let asked = json!({"name": "asked", "type": "ORIGINAL_DST", "lb_policy": "CLUSTER_PROVIDED"});
    let _file = Objects::new(cluster, "leading", &[config("leading", None, asked)])?;
    let _policy = Policy::new(cluster, &[spec("app=client", "egress", &elements)])?;
    for (path, answer) in [("/far/open", "far"), ("/far/closed", "403"), ("/", "near")] {
        gets(&cluster.client, cluster.near.at(false, PORT), &format!("GET {path}"), answer)?;
    }
    Ok(())
}

/// Regression: each value of that header took 9 KiB of Envoy for good.
pub(crate) fn name_no_statistics_by_headers(cluster: &Cluster) -> Result<()> {
    let near = json!({"name": "demo/near:80", "type": "EDS"});
    let mut counted = config("counted", Some("counted"), near.clone());
    let header = json!({"key": "x-envoy-upstream-alt-stat-name", "value": "by_a_header"});
    let mutations = json!({"mutations": {"request_mutations": [{"append": {"header": header}}]}});
    let filter = typed("extensions.filters.http.header_mutation.v3.HeaderMutation", mutations);
    let manager = &mut counted["spec"]["resources"][0]["filter_chains"][0]["filters"][0]["typed_config"];
    manager["httpFilters"][0] = json!({"name": "mutation", "typed_config": filter});
    let route = &mut counted["spec"]["resources"][1]["virtual_hosts"][0]["routes"][1];
    route["request_headers_to_add"] = json!([{"header": header}]);
    route["route"]["request_mirror_policies"] = json!([{"cluster": "demo/far"}]);
    let off = typed("config.route.v3.FilterConfig", json!({"disabled": true}));
    counted["spec"]["resources"][1]["typed_per_filter_config"] = json!({"causeway.statistics": off});
    let plain = config("plain", Some("plain"), near.clone());
    let mut internal = config("internal", Some("internal"), near);
    let manager = &mut internal["spec"]["resources"][0]["filter_chains"][0]["filters"][0]["typed_config"];
    manager["use_remote_address"] = true.into();
    manager["internal_address_config"] = json!({"cidr_ranges": [{"address_prefix": "10.0.0.0", "prefix_len": 8}]});
    let names = ["counted", "plain", "internal"];
    let services = names.map(|name| service(name, &json!({"app": "far"})));
    let _file = Objects::new(cluster, "counted", &[services, [counted, plain, internal]].concat())?;
    for name in names {
        let to = addresses(cluster, &format!("demo/{name}"), false, 1)?.cluster_ip;
        gets(&cluster.client, to, "GET /\nx-envoy-upstream-alt-stat-name: by_a_header", "near")?;
    }
    let page = wait_until("the mirror is answered", SETTLE, || {
        let page = cluster.nodes[0].run("curl -sS --noproxy '*' http://127.0.0.1:9964/metrics")?;
        let is_of_mirror = |line: &str| line.contains("rq_completed") && line.contains("counted/demo/far+detour");
        ensure!(page.lines().any(is_of_mirror), "it has no statistics");
        Ok(page)
    })?;
    ensure!(!page.contains("by_a_header"), "a header has named statistics");
    Ok(())
}

/// Regression: the call came from the ingress address.
pub(crate) fn ask_for_authorisation_as_their_client(cluster: &Cluster) -> Result<()> {
    let near = json!({"name": "demo/near:80", "type": "EDS"});
    let mut guarded = config("guarded", Some("guarded"), near);
    let forged = json!({"headers_to_add": [{"key": "X-Causeway-Client", "value": cluster.near.ip(false)}]});
    let asked = json!({"server_uri": {"uri": "http://far", "cluster": "demo/far", "timeout": "0.5s"}, "authorization_request": forged});
    let filter = typed("extensions.filters.http.ext_authz.v3.ExtAuthz", json!({"http_service": asked}));
    let manager = &mut guarded["spec"]["resources"][0]["filter_chains"][0]["filters"][0]["typed_config"];
    manager["httpFilters"][0] = json!({"name": "authorisation", "typed_config": filter});
    let fronted = service("guarded", &json!({"app": "far"}));
    let file = Objects::new(cluster, "guarded", &[fronted.clone(), guarded.clone()])?;
    let at = addresses(cluster, "demo/guarded", false, 1)?.cluster_ip;
    let only = |app: &str| [spec("app=far", "ingress", &[json!({"fromEndpoints": [{"matchLabels": {"app": app}}]})])];
    let _policy = Policy::new(cluster, &only("client"))?;
    gets(&cluster.near, at, "GET /", "403")?;
    gets(&cluster.client, at, "GET /", "near")?;

    // In HTTP/1.1, a body with a wrong length could pass for the next call of its connection.
    const OPTIONS: &str = "extensions.upstreams.http.v3.HttpProtocolOptions";
    let options = typed(OPTIONS, json!({"use_downstream_protocol_config": {"http_protocol_options": {}}}));
    guarded["spec"]["resources"][2]["typed_extension_protocol_options"][format!("envoy.{OPTIONS}")] = options;
    file.change(&[fronted, guarded])?;
    wait_until("the detour ends a connection after its call", SETTLE, || {
        gets(&cluster.client, at, "GET /", "near")?;
        let page = cluster.nodes[0].run("curl -sS --noproxy '*' http://127.0.0.1:9964/metrics")?;
        let counts = |line: &&str| line.contains("downstream_cx_max_requests_reached") && line.contains("detour");
        ensure!(page.lines().filter(counts).any(|line| !line.ends_with(" 0")), "it has ended none");
        Ok(())
    })?;
    gets(&cluster.near, at, "GET /", "403").map(drop)
}

/// Regression: one cluster made the node's Envoy grow by 300 MiB, and nothing limited their number.
pub(crate) fn of_a_namespace_are_limited(cluster: &Cluster) -> Result<()> {
    let ring = |number: usize, size: u32| {
        let backends = json!({"service_name": "demo/near:80"});
        let ring = json!({"minimum_ring_size": size});
        json!({"name": format!("ring-{number}"), "type": "EDS", "eds_cluster_config": backends, "lb_policy": "RING_HASH", "ring_hash_lb_config": ring})
    };
    let file = Objects::new(cluster, "large", &[config("large", None, ring(0, 8_388_608))])?;
    cluster.shows("statedb show alarms", "minimum_ring_size may be at most 65536")?;

    let mut many = config("large", None, ring(0, 65_536));
    let more = (1..100).map(|number| typed("config.cluster.v3.Cluster", ring(number, 65_536)));
    many["spec"]["resources"].as_array_mut().expect("it has resources").extend(more);
    file.change(&[many])?;
    cluster.shows(
        "statedb show alarms",
        "demo/large: it is not served, because its namespace would take more than 128 MiB",
    )?;
    ensure!(!cluster.causeway("envoy config")?.contains("ring-0"), "Envoy has got it");
    Ok(())
}

/// Envoy keeps each backend once for each cluster that has it.
pub(crate) fn and_their_backends_are_limited(cluster: &mut Cluster) -> Result<()> {
    let usual = cluster.mesh.agents["east-1"].command_line().to_vec();
    // The default has room for 87,000 backends, which take a debug build most of a minute.
    let with_less_room = [&usual[..], &["--envoy-namespace-limit=4".to_owned()]].concat();
    cluster.restart_first_agent_as(with_less_room)?;
    clusters_share_the_room_for_backends(cluster)?;
    cluster.restart_first_agent_as(usual)
}

fn clusters_share_the_room_for_backends(cluster: &Cluster) -> Result<()> {
    const CLUSTERS: usize = 4;
    const BACKENDS: usize = 1_000;
    let mut without_pods = service("many", &Value::Null);
    without_pods["spec"]["ipFamilyPolicy"] = "SingleStack".into();
    let endpoint = |number: usize| json!({"addresses": [format!("198.18.{}.{}", number / 250, number % 250 + 1)]});
    let slice = json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
        "metadata": {"namespace": "demo", "name": "many", "labels": {"kubernetes.io/service-name": "many"}},
        "addressType": "IPv4", "endpoints": Vec::from_iter((0..BACKENDS).map(endpoint)), "ports": [{"name": "http", "port": 80}],
    });
    let copy = |number| json!({"name": format!("copy-{number}"), "type": "EDS", "eds_cluster_config": {"service_name": "demo/many:80"}});
    let mut copies = config("copies", None, copy(0));
    let more = (1..CLUSTERS).map(|number| typed("config.cluster.v3.Cluster", copy(number)));
    copies["spec"]["resources"].as_array_mut().expect("it has resources").extend(more);
    let _file = Objects::new(cluster, "copies", &[without_pods, slice, copies])?;
    cluster.shows("statedb show alarms", "the clusters of demo get at most 682 backends each")?;
    wait_until("Envoy has only those", SETTLE * 2, || {
        let metrics = cluster.causeway("envoy metrics")?;
        let is_size = |line: &&str| line.starts_with("envoy_cluster_membership_total") && line.contains("copy-");
        let sizes: Vec<_> = metrics.lines().filter(is_size).filter_map(|line| line.rsplit(' ').next()).collect();
        ensure!(sizes == ["682"; CLUSTERS], "the clusters have {sizes:?}");
        Ok(())
    })
}

/// Regression: the HTTP rules of one namespace made the node's Envoy grow by 460 MiB, and so did the copies of a listener.
pub(crate) fn and_rules_of_a_namespace_are_limited(cluster: &Cluster) -> Result<()> {
    let Cluster { client, near, .. } = cluster;
    let headers = Vec::from_iter((0..6).map(|at| json!({"name": format!("x-{at}"), "value": "1", "mismatch": "LOG"})));
    let rules = Vec::from_iter((0..300).map(|at| json!({"path": format!("/{at}"), "headerMatches": headers})));
    let small = allow_at(PORT, &json!({"rules": {"http": [{"path": "/small"}]}}));
    let large = allow_at(PORT + 1, &json!({"rules": {"http": rules}}));
    let policy = Policy::new(cluster, &[spec("app=near", "ingress", &[small, large])])?;
    cluster.shows("statedb show alarms", "the pods in demo need more than 128 MiB of Envoy")?;
    cluster.shows("statedb show alarms", "combinations of peer and port allow nothing")?;
    gets(client, near.at(false, PORT), "GET /small", "near")?;
    drop(policy);

    // Each copy of it takes a little more than a third.
    let ring = json!({"name": "ring", "type": "EDS", "eds_cluster_config": {"service_name": "demo/near:80"}, "lb_policy": "RING_HASH", "ring_hash_lb_config": {"minimum_ring_size": 65_536}});
    let mut named = config("copied", None, ring.clone());
    let another = |number| {
        let mut ring = ring.clone();
        ring["name"] = format!("ring-{number}").into();
        typed("config.cluster.v3.Cluster", ring)
    };
    named["spec"]["resources"].as_array_mut().expect("it has resources").extend((1..9).map(another));
    let _file = Objects::new(cluster, "copied", &[named])?;
    let naming =
        |at: u16| allow_at(PORT + 2 * at, &json!({"listener": {"envoyConfig": {"name": "copied"}, "name": "web"}}));
    let _policy = Policy::new(cluster, &[spec("app=client", "egress", &[0, 1, 2].map(naming))])?;
    cluster.shows("statedb show alarms", "some rules or objects of demo serve nothing")?;
    wait_until("Envoy has only the copies that fit", SETTLE * 2, || {
        let dump: Value = serde_json::from_str(&cluster.causeway("envoy config clusters")?)?;
        let names = dump["configs"].as_array().into_iter().flatten().filter_map(|row| row["cluster"]["name"].as_str());
        let copies: Vec<_> = names.filter(|name| name.starts_with("policy/") && name.ends_with("ring-8")).collect();
        ensure!(copies.len() == 2, "it has {copies:?}");
        Ok(())
    })
}

/// Regression: nothing said that a listener on the host's network takes the clients that this policy forbids.
pub(crate) fn on_the_hosts_network_warn_of_the_policy_that_they_pass(cluster: &Cluster) -> Result<()> {
    const WARNING: &str = "the policies for reserved:ingress do NOT limit its clients";
    let mut on_host = config("on-host", None, json!({"name": "demo/near:80", "type": "EDS"}));
    on_host["kind"] = "CiliumClusterwideEnvoyConfig".into();
    on_host["metadata"] = json!({"name": "on-host"});
    on_host["spec"]["backendServices"][0]["namespace"] = "demo".into();
    on_host["spec"]["resources"][0]["address"] = json!({"socket_address": {"address": "0.0.0.0", "port_value": 8099}});
    let _file = Objects::new(cluster, "on-host", &[on_host])?;
    gets(&cluster.outside, cluster.nodes[0].at(false, 8099), "GET /far", "far")?;
    ensure!(!cluster.causeway("statedb show alarms")?.contains(WARNING), "there is no such policy");

    let spec = json!({"endpointSelector": {"matchLabels": {"reserved:ingress": ""}}, "ingress": [{"fromCIDR": ["192.0.2.1/32"]}]});
    let _policy =
        Objects::new(cluster, "few", &[object("cilium.io/v2", "CiliumClusterwideNetworkPolicy", "few", spec)])?;
    cluster.shows("statedb show alarms", WARNING)
}

/// Regression: an Envoy that started served nobody until this namespace's server of keys had answered.
pub(crate) fn wait_for_no_keys(cluster: &Cluster) -> Result<()> {
    let near = &cluster.near;
    let _silent = near.enter(|| std::net::TcpListener::bind(near.at(false, 8098)))?;
    let mut waiting = config("waiting", Some("waiting"), json!({"name": "demo/keys", "type": "EDS"}));
    let keys =
        json!({"http_uri": {"uri": "http://keys/", "cluster": "demo/keys", "timeout": "600s"}, "async_fetch": {}});
    let filter = typed(
        "extensions.filters.http.jwt_authn.v3.JwtAuthentication",
        json!({"providers": {"only": {"remote_jwks": keys}}}),
    );
    let manager = &mut waiting["spec"]["resources"][0]["filter_chains"][0]["filters"][0]["typed_config"];
    manager["httpFilters"][0] = json!({"name": "jwt", "typed_config": filter});
    let mut of_keys = service("keys", &json!({"app": "near"}));
    of_keys["spec"]["ports"] = json!([{"port": 80, "targetPort": 8098}]);
    let _file = Objects::new(cluster, "waiting", &[service("waiting", &json!({"app": "far"})), of_keys, waiting])?;
    // A listener that waits for nothing when it is added holds up no start either.
    gets(&cluster.client, addresses(cluster, "demo/waiting", false, 1)?.cluster_ip, "GET /far", "far").map(drop)
}

/// Regression: without an `authority` no call arrived, so a rate limit let everything pass.
pub(crate) fn call_by_grpc_as_their_client(cluster: &Cluster) -> Result<()> {
    let Cluster { client, near, .. } = cluster;
    let server = near.enter(|| std::net::TcpListener::bind(near.at(false, 8097)))?;
    server.set_nonblocking(true)?;
    let mut asking = config("asking", Some("asking"), json!({"name": "demo/judge", "type": "EDS"}));
    let judge = json!({"grpc_service": {"envoy_grpc": {"cluster_name": "demo/judge"}}, "failure_mode_allow": true});
    let manager = &mut asking["spec"]["resources"][0]["filter_chains"][0]["filters"][0]["typed_config"];
    manager["httpFilters"][0] =
        json!({"name": "judge", "typed_config": typed("extensions.filters.http.ext_authz.v3.ExtAuthz", judge)});
    let mut of_judge = service("judge", &json!({"app": "near"}));
    of_judge["spec"]["ports"] = json!([{"port": 80, "targetPort": 8097}]);
    let _file = Objects::new(cluster, "asking", &[service("asking", &json!({"app": "far"})), of_judge, asking])?;
    let at = addresses(cluster, "demo/asking", false, 1)?.cluster_ip;
    let (_, caller) = wait_until("a call arrives", SETTLE, || {
        gets(client, at, "GET /far", "far")?;
        Ok(server.accept()?)
    })?;
    ensure!(caller.ip() == client.ip(false), "it comes from {caller}");
    Ok(())
}

/// Regression: Envoy crashed for all namespaces, again after each start.
pub(crate) fn that_make_envoy_crash_are_withheld(cluster: &Cluster) -> Result<()> {
    let tiny =
        json!({"name": "demo/near:80", "type": "EDS", "lb_policy": "MAGLEV", "maglev_lb_config": {"table_size": 1}});
    let good = config("good", Some("good"), json!({"name": "demo/near:80", "type": "EDS"}));
    let _good = Objects::new(cluster, "good", &[service("good", &json!({"app": "near"})), good])?;
    let at = addresses(cluster, "demo/good", false, 1)?.cluster_ip;
    gets(&cluster.client, at, "GET /far", "far")?;
    let mut bad = config("bad", None, tiny);
    let file = Objects::new(cluster, "bad", std::slice::from_ref(&bad))?;
    cluster.shows("statedb show alarms", "table_size must be above 1")?;

    // Those of administrators are not checked.
    bad["kind"] = "CiliumClusterwideEnvoyConfig".into();
    bad["metadata"] = json!({"name": "bad"});
    bad["spec"]["backendServices"][0]["namespace"] = "demo".into();
    bad["spec"]["nodeSelector"] = json!({"matchLabels": {"kubernetes.io/hostname": "east-1"}});
    file.change(&[bad])?;
    wait_until("the object is named", SETTLE * 6, || {
        let alarms = cluster.causeway("statedb show alarms")?;
        ensure!(alarms.contains("bad: it is not served until it changes, because Envoy crashes"), "{alarms}");
        Ok(())
    })?;
    gets(&cluster.client, at, "GET /far", "far").map(drop)
}

/// Regression: one request went round until Envoy had no descriptors left.
pub(crate) fn lead_envoy_not_to_itself(cluster: &Cluster) -> Result<()> {
    let mut without_pods = service("round", &Value::Null);
    without_pods["spec"]["ipFamilyPolicy"] = "SingleStack".into();
    let mut objects = vec![without_pods, ingress("round", &["- Prefix /far far", "- Prefix / round"], &[])];
    let file = Objects::new(cluster, "round", &objects)?;
    let at = addresses(cluster, "demo/cilium-ingress-round", false, 2)?;
    let own = at.balancer.context("it has a load balancer")?;
    objects.push(json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice",
        "metadata": {"namespace": "demo", "name": "round", "labels": {"kubernetes.io/service-name": "round"}},
        "addressType": "IPv4", "endpoints": [{"addresses": [own.ip()]}], "ports": [{"name": "http", "port": 80}],
    }));
    file.change(&objects)?;
    let accepted = || {
        let count = cluster.nodes[0].run("nstat -asz TcpPassiveOpens | awk '/^Tcp/ {print $2}'")?;
        anyhow::Ok(count.trim().parse::<u64>()?)
    };
    let before = accepted()?;
    wait_until("Envoy tries the backend", SETTLE * 2, || {
        let answer = gets(&cluster.client, at.cluster_ip, "GET /", "503")?;
        ensure!(!answer.body.contains("no healthy upstream"), "{answer:?}");
        Ok(())
    })?;
    let connections = accepted()? - before;
    ensure!(connections < 500, "the node has accepted {connections} connections");
    gets(&cluster.client, at.cluster_ip, "GET /far", "far").map(drop)
}
