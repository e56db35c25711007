//! Gives what Envoy sends for a client, such as mirrors and calls for authorisation, that client's address, and so its policy.
//!
//! Such a call has no socket options of the client's connection. So it takes a detour through a listener at a Unix socket, which reads
//! the address from a header and connects with it.
//!
//! ```text
//!  filter ──two headers──> cluster NAME+detour ──> listener NAME+detour ──the client's address──> cluster NAME
//! ```

use std::path::Path;

use serde_json::{Value, json};
use xds::{DETOUR, Fields};

use super::config::list;
use super::{MANAGER, clusters, filter, router};
use crate::bootstrap::protocol_options;
use crate::resource::{Kind, Resource, digest, typed};

const CLIENT: &str = "x-causeway-client";
const PORT: &str = "x-causeway-port";
const SOURCE_FILTER: &str = "source";

/// How the calls of one copy of an object get their sources.
pub(super) struct Detours<'a> {
    pub(super) folder: &'a Path,
    pub(super) mark: u32,
    /// The listeners' ports at which clients keep their addresses; `None` for all.
    pub(super) ports_of_pods: Option<&'a [u16]>,
}

/// Leads the call of this message, if it makes one, into a detour. Returns the cluster that it is for.
pub(super) fn divert(message: &str, fields: &mut Fields) -> Option<String> {
    match message {
        "RouteAction.RequestMirrorPolicy" => {
            let cluster = rename(fields.get_mut("cluster")?)?;
            let set = |header| json!({"append": {"header": header, "append_action": "OVERWRITE_IF_EXISTS_OR_ADD"}});
            list(fields, "request_headers_mutations").extend(headers().map(set));
            Some(cluster)
        }
        "HttpService" => {
            let cluster = rename(fields.get_mut("server_uri")?.get_mut("cluster")?)?;
            let request = fields.entry("authorization_request").or_insert(json!({})).as_object_mut()?;
            set_headers(list(request, "headers_to_add"));
            Some(cluster)
        }
        "ExtAuthz" | "CheckSettings" | "RateLimitServiceConfig" => {
            let service = fields.get_mut("grpc_service")?.as_object_mut()?;
            let target = service.get_mut("envoy_grpc")?.as_object_mut()?;
            let cluster = rename(target.get_mut("cluster_name")?)?;
            // Envoy's default is the cluster's name, which the detour's listener takes only if it is a host name.
            let host = cluster.replace(|letter: char| !letter.is_ascii_alphanumeric(), "-");
            target.entry("authority").or_insert(host.into());
            set_headers(list(service, "initial_metadata"));
            Some(cluster)
        }
        _ => None,
    }
}

fn rename(cluster: &mut Value) -> Option<String> {
    let name = cluster.as_str()?.to_owned();
    *cluster = format!("{name}{DETOUR}").into();
    Some(name)
}

fn headers() -> [Value; 2] {
    [(CLIENT, "%DOWNSTREAM_DIRECT_REMOTE_ADDRESS_WITHOUT_PORT%"), (PORT, "%DOWNSTREAM_DIRECT_LOCAL_PORT%")]
        .map(|(key, value)| json!({"key": key, "value": value}))
}

/// The object must not choose a source itself.
fn set_headers(all: &mut Vec<Value>) {
    let is_ours = |key: &str| [CLIENT, PORT].iter().any(|ours| key.eq_ignore_ascii_case(ours));
    all.retain(|header| !header["key"].as_str().is_some_and(is_ours));
    all.extend(headers());
}

impl Detours<'_> {
    /// `definition` is that of `cluster`.
    pub(super) fn resources(&self, cluster: &str, definition: &Value) -> [Resource; 2] {
        let name = format!("{cluster}{DETOUR}");
        let socket = self.folder.join(format!("{}.sock", digest(&name)));
        let endpoints = json!([{"lb_endpoints": [{"endpoint": {"address": {"pipe": {"path": socket}}}}]}]);
        let mut entrance = json!({"load_assignment": {"cluster_name": name, "endpoints": endpoints}, "circuit_breakers": clusters::no_limits()});
        let mut manager = self.manager(cluster);
        // Such a cluster gives calls of Envoy's own HTTP/1.1.
        if definition.to_string().to_lowercase().contains("use_downstream_protocol") {
            // With a wrong length, a call's body would be a second call, from any client that it names.
            manager["common_http_protocol_options"] = json!({"max_requests_per_connection": 1});
        } else {
            let http2 = json!({"explicit_http_config": {"http2_protocol_options": {}}});
            entrance["typed_extension_protocol_options"] = protocol_options(http2);
        }
        let listener = json!({
            "stat_prefix": "detour", "address": {"pipe": {"path": socket, "mode": 0o600}},
            "filter_chains": [{"filters": [filter(MANAGER, manager)]}],
        });
        [Resource::new(Kind::Cluster, &name, entrance), Resource::new(Kind::Listener, &name, listener)]
    }

    fn manager(&self, cluster: &str) -> Value {
        let detection = json!({"header_name": CLIENT, "reject_with_status": {"code": "Forbidden"}});
        let detection = filter("extensions.http.original_ip_detection.custom_header.v3.CustomHeaderConfig", detection);
        let mut source = filter("extensions.filters.http.original_src.v3.OriginalSrc", json!({"mark": self.mark}));
        source["name"] = SOURCE_FILTER.into();
        let host = json!({"name": "all", "domains": ["*"], "routes": self.routes(cluster), "request_headers_to_remove": [CLIENT, PORT]});
        json!({
            "stat_prefix": "detour", "generate_request_id": false, "skip_xff_append": true, "stream_idle_timeout": "0s",
            "server_header_transformation": "PASS_THROUGH", "original_ip_detection_extensions": [detection],
            "http_filters": [source, router()], "route_config": {"validate_clusters": false, "virtual_hosts": [host]},
        })
    }

    fn routes(&self, cluster: &str) -> Vec<Value> {
        let route = json!({"match": {"prefix": "/"}, "route": {"cluster": cluster, "timeout": "0s"}});
        let Some(ports) = self.ports_of_pods else { return vec![route] };
        let of_pods = |port: &u16| {
            let mut route = route.clone();
            route["match"]["headers"] = json!([{"name": PORT, "string_match": {"exact": port.to_string()}}]);
            route
        };
        // An object can have the header removed, by naming it in `Connection`. Such a call has no route.
        let mut of_others = route.clone();
        of_others["match"]["headers"] = json!([{"name": PORT, "range_match": {"start": 1, "end": 1 << 16}}]);
        of_others["typed_per_filter_config"][SOURCE_FILTER] =
            typed("config.route.v3.FilterConfig", json!({"disabled": true}));
        ports.iter().map(of_pods).chain([of_others]).collect()
    }
}
