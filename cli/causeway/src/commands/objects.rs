//! `causeway apply`, `get` and `delete`: the objects in the cluster's store, for clusters without Kubernetes.

pub(crate) mod apply;
pub(crate) mod delete;
mod files;
pub(crate) mod get;
pub(crate) mod store;

/// The namespace of objects that name none.
const DEFAULT_NAMESPACE: &str = "default";

/// The name of an object in the store.
fn name_in_store(kind: &str, namespace: Option<&str>, name: &str) -> String {
    let metadata = serde_json::json!({"namespace": namespace.unwrap_or(DEFAULT_NAMESPACE), "name": name});
    k8s::applied_name(&serde_json::json!({"kind": kind, "metadata": metadata}))
}

/// `Service default/web`, as alarms name it.
pub(super) fn title(name_in_store: &str) -> String {
    cli_support::output::visible(&name_in_store.replacen('/', " ", 1))
}
