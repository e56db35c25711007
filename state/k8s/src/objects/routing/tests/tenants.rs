//! Namespaces with shared Ingresses. The namespace `a` has the older ones.

mod certificates;
mod closed_paths;
mod edits;
mod owners;
mod room;

use serde_json::{Value, json};

use super::{ingress, options, plan, plan_after, verdict};
use crate::ParseOptions;

fn shared() -> ParseOptions {
    options(|it| it.ingress_default_lb_mode = "shared".into())
}

fn of(namespace: &str, host: &str, certified: Option<&str>) -> Value {
    let mut object = ingress();
    object["metadata"] = json!({"namespace": namespace, "name": host.replace('*', "any"), "annotations": {}});
    object["spec"]["rules"][0]["host"] = host.into();
    object["spec"]["tls"] = certified.iter().map(|host| json!({"hosts": [host], "secretName": "cert"})).collect();
    object
}

/// The filter chain for this very name.
fn chain(plan: &gateway::Plan, name: &str) -> Option<String> {
    let chains = plan.objects[0]["spec"]["resources"][0]["filter_chains"].as_array().unwrap();
    chains.iter().find(|chain| chain["filter_chain_match"]["server_names"][0] == name).map(Value::to_string)
}

/// Where a request without TLS goes in a CiliumEnvoyConfig, by Envoy's rules: a cluster, or a status.
fn answer(config: &Value, host: &str, path: &str) -> String {
    let hosts = config["spec"]["resources"][1]["virtual_hosts"].as_array().unwrap();
    let named = |name: &str| hosts.iter().find(|host| host["domains"].as_array().unwrap().contains(&name.into()));
    let wildcard = format!("*.{}", host.split_once('.').unwrap().1);
    let routes = [host, &wildcard, "*"].into_iter().find_map(named).unwrap()["routes"].as_array().unwrap();
    let matches = |route: &&Value| {
        let text = |pointer| route["match"].pointer(pointer).and_then(Value::as_str);
        let fits = |pattern, text| regex::Regex::new(&format!("^(?:{pattern})$")).unwrap().is_match(text);
        if text("/headers/0/string_match/safe_regex/regex").is_some_and(|pattern| !fits(pattern, host)) {
            return false;
        }
        text("/prefix").is_some()
            || text("/path_separated_prefix")
                .is_some_and(|prefix| format!("{path}/").starts_with(&format!("{prefix}/")))
            || text("/safe_regex/regex").is_some_and(|pattern| fits(pattern, path))
    };
    let Some(route) = routes.iter().find(matches) else { return "404".to_owned() };
    route["route"]["cluster"].as_str().map_or_else(|| route["direct_response"]["status"].to_string(), str::to_owned)
}

fn at(mut object: Value, kind: &str, path: &str) -> Value {
    object["metadata"]["name"] = format!("of-{}", path.len()).into();
    object["spec"]["rules"][0]["http"]["paths"][0]["pathType"] = kind.into();
    object["spec"]["rules"][0]["http"]["paths"][0]["path"] = path.into();
    object
}

fn guarded(mut object: Value) -> Value {
    object["metadata"]["annotations"]["nginx.ingress.kubernetes.io/auth-url"] = "http://login".into();
    object
}

fn losers(plan: &gateway::Plan) -> Vec<&str> {
    let mut namespaces = Vec::from_iter(plan.problems.iter().map(|problem| &*problem.namespace));
    namespaces.dedup();
    namespaces
}

/// The first plan of an operator that finds these objects, and Ingresses that it refuses.
fn new_operator(written: &[&Value], refused: &[&Value]) -> gateway::Plan {
    let mut holders = gateway::Holders::in_objects(written.iter().copied());
    holders.set_refused(refused.iter().filter_map(|object| crate::ingress_claims(object)).collect());
    let mut first = gateway::Plan::default();
    first.holders = Some(holders);
    first
}
