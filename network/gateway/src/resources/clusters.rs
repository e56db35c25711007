//! The clusters and authorities that chains and routes refer to.

use std::collections::{BTreeMap, BTreeSet};

use model::ServiceRef;
use serde_json::{Value, json};
use xds::{Kind, typed};

use super::tls;
use crate::listener::{Authorities, Cluster, Protocol};

/// A cluster without backends.
const NOWHERE: &str = "nowhere";

#[derive(Default)]
pub(super) struct Used {
    pub(super) resources: BTreeMap<(Kind, String), Value>,
    pub(super) backends: BTreeSet<ServiceRef>,
    /// Each resource once more, in the order in which they came.
    pub(super) added: Vec<(Kind, String)>,
}

impl Used {
    /// Returns its name.
    pub(super) fn cluster(&mut self, wanted: Option<&Cluster>) -> String {
        let key = (Kind::Cluster, wanted.map_or(NOWHERE.to_owned(), name));
        if !self.resources.contains_key(&key) {
            let mut made = wanted.map_or_else(
                || json!({"@type": Kind::Cluster.url(), "name": NOWHERE, "type": "STATIC"}),
                |wanted| cluster(wanted, "round_robin"),
            );
            if let Some(Cluster { backend, protocol, tls }) = wanted {
                self.backends.insert(backend.clone());
                tls.iter().for_each(|tls| made["transport_socket"] = tls::originating(tls, *protocol, self));
            }
            self.add(key.clone(), made);
        }
        key.1
    }

    /// They are a resource of their own, so that a change closes no connection.
    pub(super) fn authorities(&mut self, Authorities { name, pem }: &Authorities) -> Value {
        let key = (Kind::Secret, name.clone());
        if !self.resources.contains_key(&key) {
            let context = json!({"trusted_ca": {"inline_string": pem}});
            self.add(key, json!({"@type": Kind::Secret.url(), "name": name, "validation_context": context}));
        }
        json!({"name": name})
    }

    pub(super) fn secret(&self, name: &str) -> Option<&Value> {
        self.resources.get(&(Kind::Secret, name.to_owned()))
    }

    fn add(&mut self, key: (Kind, String), resource: Value) {
        self.added.push(key.clone());
        self.resources.insert(key, resource);
    }
}

fn name(Cluster { backend, protocol, tls }: &Cluster) -> String {
    let protocol = match protocol {
        Protocol::OfClient => "",
        Protocol::Http1 => ":http1",
        Protocol::Http2 => ":http2",
    };
    let tls = if tls.is_some() { ":tls" } else { "" };
    format!("{}:{}:{}{protocol}{tls}", backend.service.namespace(), backend.service.name(), backend.port)
}

pub(crate) fn cluster(wanted: &Cluster, algorithm: &str) -> Value {
    let mut options = match wanted.protocol {
        Protocol::OfClient => json!({"use_downstream_protocol_config": {"http2_protocol_options": {}}}),
        Protocol::Http1 => json!({"explicit_http_config": {"http_protocol_options": {}}}),
        Protocol::Http2 => json!({"explicit_http_config": {"http2_protocol_options": {}}}),
    };
    options["common_http_protocol_options"] = json!({"idle_timeout": "60s"});
    let (extension, backend) = ("extensions.upstreams.http.v3.HttpProtocolOptions", &wanted.backend);
    json!({
        "@type": Kind::Cluster.url(), "name": name(wanted), "type": "EDS",
        "eds_cluster_config": {"service_name": format!("{}:{}", backend.service, backend.port)},
        "connect_timeout": "5s", "lb_policy": algorithm.to_uppercase(),
        "outlier_detection": {"split_external_local_origin_errors": true},
        "typed_extension_protocol_options": {format!("envoy.{extension}"): typed(extension, options)},
    })
}
