use serde_json::json;

use super::*;
use crate::typed;

const MANAGER: &str = "extensions.filters.network.http_connection_manager.v3.HttpConnectionManager";

fn resources() -> Value {
    let filters = json!([
        {"name": "cilium.l7policy", "typedConfig": {"@type": "type.googleapis.com/cilium.L7Policy"}},
        {"name": "router", "typedConfig": typed("extensions.filters.http.router.v3.Router", json!({}))},
    ]);
    let manager =
        typed(MANAGER, json!({"statPrefix": "web", "rds": {"routeConfigName": "web"}, "httpFilters": filters}));
    let tls = json!({"common_tls_context": {"tls_certificate_sds_secret_configs": [{"name": "cert"}]}});
    let tls = typed("extensions.transport_sockets.tls.v3.DownstreamTlsContext", tls);
    let chain = json!({"filters": [{"typedConfig": manager}], "transport_socket": {"typed_config": tls}});
    let route = json!({"match": {"safe_regex": {"regex": "/a.*"}}, "route": {"cluster": "shop/web", "timeout": "1s"}});
    json!([
        {"@type": Kind::Listener.url(), "name": "web", "filterChains": [chain]},
        {"@type": Kind::Routes.url(), "name": "web", "virtual_hosts": [{"name": "a", "domains": ["*"], "routes": [route]}]},
        {"@type": Kind::Cluster.url(), "name": "shop/web", "type": "EDS"},
    ])
}

/// The mistake after one field is set, in the namespace `shop` and clusterwide.
fn with(pointer: &str, field: &str, value: &Value) -> [Option<String>; 2] {
    let mut all = resources();
    all.pointer_mut(pointer).unwrap()[field] = value.clone();
    all.pointer_mut(SECRET).unwrap()["name"] = if pointer == SECRET { value.clone() } else { "shop/cert".into() };
    let text = |invalid: Invalid| format!("{}: {}", invalid.path, invalid.rule);
    ["shop", ""].map(|namespace| check(all.as_array().unwrap(), namespace).err().map(text))
}

const ACTION: &str = "/1/virtual_hosts/0/routes/0/route";
const FILTER: &str = "/0/filterChains/0/filters/0/typedConfig/httpFilters/1";
const SECRET: &str =
    "/0/filterChains/0/transport_socket/typed_config/common_tls_context/tls_certificate_sds_secret_configs/0";

#[test]
fn both_spellings_are_read_and_ciliums_filters_go() {
    let checked = check(resources().as_array().unwrap(), "shop").unwrap();
    let manager = &checked.resources[0]["filter_chains"][0]["filters"][0]["typed_config"];
    assert_eq!((manager["http_filters"].as_array().unwrap().len(), &manager["stat_prefix"]), (1, &json!("web")));
    assert_eq!((checked.listeners, checked.backends), (vec!["web".to_owned()], ["shop/web".parse().unwrap()].into()));
    assert_eq!(checked.secrets, [SecretName::try_new("shop", "cert").unwrap()].into());
}

#[test]
fn a_mistake_is_named_with_its_place() {
    let of_type = |name: &str| json!({"@type": format!("type.googleapis.com/{name}")});
    for (pointer, field, value, expected) in [
        (
            ACTION,
            "clutser",
            json!("a"),
            "[1].virtual_hosts[0].routes[0].route.clutser: Envoy's RouteAction has no such",
        ),
        (ACTION, "cluster", json!("admin"), "route: this object has no cluster \"admin\""),
        (ACTION, "timeout", json!("1m"), "route.timeout: "),
        (FILTER, "typedConfig", of_type("cilium.Websocket"), "httpFilters[1].typedConfig: type.googleapis.com/cilium."),
        (FILTER, "typedConfig", of_type("xds.type.v3.TypedStruct"), "is not supported"),
        ("/1/virtual_hosts/0/routes/0/match/safe_regex", "regex", json!("("), "is not a regular expression"),
        ("/2", "lb_policy", json!("FASTEST"), "[2].lb_policy: "),
        ("/2", "eds_cluster_config", json!({"service_name": "shop:web:80"}), "names no Service"),
        ("/2", "upstreamBindConfig", json!({}), "upstream_bind_config is not supported"),
        ("/0", "filter_chains", json!([]), "both spellings"),
    ] {
        for found in with(pointer, field, &value) {
            assert!(found.as_ref().is_some_and(|found| found.contains(expected)), "{expected}: {found:?}");
        }
    }
}

#[test]
fn an_object_of_a_namespace_gets_nothing_of_the_node_or_of_other_namespaces() {
    let route = "/1/virtual_hosts/0/routes/0";
    let lua = typed("extensions.filters.http.lua.v3.Lua", json!({}));
    let header = |value: Value| json!([{"header": value}]);
    for (pointer, field, value) in [
        ("/2", "eds_cluster_config", json!({"service_name": "bank/web:80"})),
        (SECRET, "name", json!("bank/cert")),
        ("/2", "type", json!("STATIC")),
        ("/2", "type", json!(0)),
        ("/0", "address", json!({"socket_address": {"address": "0.0.0.0", "port_value": 80}})),
        ("/0", "socketOptions", json!([{"level": "1", "name": "36", "intValue": "2560"}])),
        (ACTION, "request_mirror_policies", json!([{"cluster_header": "x"}])),
        (route, "response_headers_to_add", header(json!({"key": "a", "value": "%ENVIRONMENT(HOME)%"}))),
        (route, "response_headers_to_add", header(json!({"key": "a", "raw_value": "JQ=="}))),
        ("/1/virtual_hosts/0", "routes", json!([{"direct_response": {"status": 200, "body": {"filename": "/a"}}}])),
        (FILTER, "typedConfig", lua),
        ("/1/virtual_hosts/0/routes/0/match/safe_regex", "regex", json!(r"\pL{1000}\pL{1000}")),
    ] {
        let [namespaced, clusterwide] = with(pointer, field, &value);
        assert!(namespaced.is_some() && clusterwide.is_none(), "{field} {value}: {namespaced:?}, {clusterwide:?}");
    }
}

#[test]
fn no_value_in_any_place_panics() {
    fn pointers(value: &Value, at: &str, all: &mut Vec<String>) {
        all.push(at.to_owned());
        value.as_object().into_iter().flatten().for_each(|(key, inner)| pointers(inner, &format!("{at}/{key}"), all));
        value
            .as_array()
            .into_iter()
            .flatten()
            .enumerate()
            .for_each(|(key, inner)| pointers(inner, &format!("{at}/{key}"), all));
    }
    let (mut all, mut refused) = (Vec::new(), 0);
    pointers(&resources(), "", &mut all);
    let deep = (0..100).fold(json!({}), |inner, _| json!({"not_match": inner}));
    let values =
        [json!(null), json!(-1), json!(""), json!([[]]), json!({}), json!([{"filter_disabled": deep}]), json!(true)];
    for (pointer, value) in all[1..].iter().flat_map(|pointer| values.iter().map(move |value| (pointer, value))) {
        let mut changed = resources();
        *changed.pointer_mut(pointer).unwrap() = value.clone();
        refused += usize::from(check(changed.as_array().unwrap(), "shop").is_err());
    }
    assert!(refused > all.len() * 3, "{refused} of {}", all.len() * values.len());
}
