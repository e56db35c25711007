//! The file that Envoy starts with. It names the agent's socket; all else comes from there.

use serde_json::{Value, json};

use crate::Folder;
use crate::resource::typed;

pub(crate) const AGENT: &str = "agent";
pub(crate) const ADMIN: &str = "admin";

/// The arguments of Envoy beside its file. Connections of a TLS rule that is gone end after the drain time.
pub(crate) const ARGUMENTS: [&str; 7] =
    ["--disable-hot-restart", "--log-level", "warn", "--drain-time-s", "5", "--drain-strategy", "immediate"];

pub fn bootstrap(folder: &Folder) -> Value {
    let cluster = |name: &str, socket| {
        let endpoints = json!([{"lb_endpoints": [{"endpoint": {"address": {"pipe": {"path": socket}}}}]}]);
        json!({"name": name, "load_assignment": {"cluster_name": name, "endpoints": endpoints}})
    };
    let mut agent = cluster(AGENT, folder.xds());
    agent["typed_extension_protocol_options"] =
        protocol_options(json!({"explicit_http_config": {"http2_protocol_options": {}}}));
    let retries = json!({"retry_back_off": {"base_interval": "0.1s", "max_interval": "0.5s"}});
    let service = json!({"envoy_grpc": {"cluster_name": AGENT, "retry_policy": retries}});
    let runtime = json!({
        // Its default refuses expressions of a few dozen characters.
        "re2.max_program_size.error_level": 100_000,
        "overload.global_downstream_max_connections": 1 << 20,
    });
    json!({
        "node": {"id": "causeway", "cluster": "causeway"},
        "admin": {"address": {"pipe": {"path": folder.admin(), "mode": 0o600}}},
        "static_resources": {"clusters": [agent, cluster(ADMIN, folder.admin())]},
        "dynamic_resources": {
            "ads_config": {"api_type": "DELTA_GRPC", "grpc_services": [service], "set_node_on_first_message_only": true},
            "cds_config": from_agent(),
            "lds_config": from_agent(),
        },
        "layered_runtime": {"layers": [{"name": "causeway", "static_layer": runtime}]},
    })
}

/// Envoy waits for such a resource as long as it takes, and does not go on without it.
pub(crate) fn from_agent() -> Value {
    json!({"ads": {}, "initial_fetch_timeout": "0s"})
}

pub(crate) fn protocol_options(options: Value) -> Value {
    let name = "extensions.upstreams.http.v3.HttpProtocolOptions";
    json!({format!("envoy.{name}"): typed(name, options)})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_chart_starts_envoy_as_the_agent_does() {
        let file = include_str!("../../../deploy/helm/causeway/files/envoy-bootstrap.json");
        let ours = bootstrap(&Folder("/var/run/causeway/envoy".into()));
        assert_eq!(serde_json::from_str::<Value>(file).unwrap(), ours, "run `causeway envoy bootstrap`");
    }
}
