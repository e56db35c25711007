//! Checks the content of a store: the keys that a mesh needs, read as the configured client.

use std::time::Duration;

use api::Layer;
use kvstore::{Backend, Etcd, EtcdConfig, Range, RangeResult};
use model::ClusterName;
use tokio::time::timeout as within;
use wire::Source;
use wire::key::Resource;

use super::report::Report;
use super::{layer, whole};

const PART: &str = "Etcd client";

pub(super) async fn check(report: &mut Report, config: &EtcdConfig, remote: Option<&str>, timeout: Duration) {
    let etcd = match Etcd::connect(config, false) {
        Ok(etcd) => etcd,
        Err(error) => return report.at(Layer::Tls).bad(PART, format!("connection: {}", whole(error))),
    };
    report.at(Layer::Store);
    let range = async |range: Range| -> Result<RangeResult, (Layer, String)> {
        match within(timeout, etcd.range(range)).await {
            Ok(answer) => answer.map_err(|error| (layer(&error), error.full())),
            Err(_) => Err((Layer::Store, format!("no answer within {timeout:?}"))),
        }
    };
    match range(Range::key(wire::heartbeat::KEY)).await {
        Err((layer, error)) => return report.at(layer).bad(PART, format!("read of {}: {error}", wire::heartbeat::KEY)),
        Ok(answer) => {
            report.good(PART, format!("connected, cluster ID {:x}", answer.header.cluster_id));
            match answer.kvs.first() {
                Some(kv) => report.good(PART, format!("heartbeat {}", String::from_utf8_lossy(&kv.value))),
                None => report.warn(PART, format!("no {}: does the cluster's operator run?", wire::heartbeat::KEY)),
            }
        }
    }
    let remote = match remote.map(ClusterName::try_new).transpose() {
        Ok(remote) => remote,
        Err(error) => return report.at(Layer::ClientFile).bad(PART, error.to_string()),
    };
    // The client may read only this key of a remote cluster. A prefix would need more permissions.
    let wanted = remote.as_ref().map_or_else(|| wire::cluster_config::PREFIX.to_owned(), wire::cluster_config::key);
    let configs = match &remote {
        Some(_) => Range::key(wanted.clone()),
        None => Range::prefix(wanted.clone()).limit(10),
    };
    let mut is_mirror = false;
    report.at(Layer::Configuration);
    match range(configs).await {
        Err((layer, error)) => report.at(layer).bad(PART, format!("read of {wanted}: {error}")),
        Ok(answer) => {
            for kv in &answer.kvs {
                let (key, value) = (String::from_utf8_lossy(&kv.key), String::from_utf8_lossy(&kv.value));
                match wire::cluster_config::decode(&key, &kv.value) {
                    Ok(config) => {
                        is_mirror |= remote.is_some() && config.cached;
                        report.good(PART, format!("{key}: {value}"));
                    }
                    Err(error) => report.bad(PART, format!("{key}: {error}")),
                }
            }
            if answer.kvs.is_empty() {
                let text = format!("no {wanted}: the cluster's operator has not written its configuration");
                if remote.is_some() { report.bad(PART, text) } else { report.warn(PART, text) }
            }
        }
    }
    report.at(Layer::User);
    let source = match &remote {
        Some(name) if is_mirror => Source::Cache(name),
        _ => Source::State,
    };
    for resource in [Resource::Nodes, Resource::Ip, Resource::Identities, Resource::Services] {
        let prefix = format!("{}/", source.base(resource));
        match range(Range::prefix(prefix.clone()).limit(1)).await {
            Err((layer, error)) => report.at(layer).bad(PART, format!("read of {prefix}: {error}")),
            Ok(answer) if answer.kvs.is_empty() => report.good(PART, format!("{prefix} may be read and is empty")),
            Ok(_) => report.good(PART, format!("{prefix} may be read and holds keys")),
        }
    }
}
