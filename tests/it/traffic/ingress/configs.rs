//! CiliumEnvoyConfigs that people write.

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testbed::http::PORT;

use super::{Cluster, Objects, Policy, addresses, gets, object, service, spec};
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

pub(crate) fn get_the_connections_of_a_rule(cluster: &Cluster) -> Result<()> {
    let Cluster { client, near, .. } = cluster;
    let element = allow_at(PORT, &json!({"listener": {"envoyConfig": {"name": "named"}, "name": "web"}}));
    let _policy = Policy::new(cluster, &[spec("app=client", "egress", &[element])])?;
    cluster.shows("statedb show alarms", "this node has no CiliumEnvoyConfig demo/named with a listener web")?;
    let asked = json!({"name": "asked", "type": "ORIGINAL_DST", "lb_policy": "CLUSTER_PROVIDED"});
    let _file = Objects::new(cluster, "named", &[config("named", None, asked)])?;
    for (ipv6, path, server) in [(false, "/", "near"), (true, "/", "near"), (false, "/far", "far")] {
        let answer = gets(client, near.at(ipv6, PORT), &format!("GET {path}"), server)?;
        ensure!(answer.body.contains("x-by: named") && answer.ends() == Some((server, client.ip(ipv6))), "{answer:?}");
    }
    cluster.explains(client, near.at(false, PORT), "the listener web of CiliumEnvoyConfig demo/named")
}
