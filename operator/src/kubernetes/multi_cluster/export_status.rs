//! Tells the author of a ServiceExport whether it is valid, and whether clusters disagree.

use k8s::write::Write;
use k8s::write::object::{self, Condition};
use model::ServiceName;
use serde_json::Value;

use super::plan::World;
use crate::Merged;

/// `merged` is `None` if this cluster does not export the Service.
pub(super) fn write(world: &World<'_>, name: &ServiceName, export: &Value, merged: Option<&Merged>) -> Option<Write> {
    let (reason, message) = match world.services.get(name) {
        _ if merged.is_some() => ("Valid", "the Service can be exported"),
        _ if !world.is_global(name) => {
            ("NamespaceNotGlobal", "the namespace is not global: annotate it with clustermesh.cilium.io/global=true")
        }
        None => ("NoService", "there is no Service of this name, or it is for another proxy"),
        Some(row) if row.service.traits.is_external_name => {
            ("InvalidServiceType", "a Service of the type ExternalName has no endpoints to export")
        }
        // The export is so new that it has not been parsed yet.
        Some(_) => return None,
    };
    let condition = |kind, holds, reason, message: &str| Condition { kind, holds, reason, message: message.to_owned() };
    let conditions = [
        condition("Valid", merged.is_some(), reason, message),
        match merged {
            Some(_) => condition("Ready", true, "Ready", "the Service is offered to all clusters"),
            None => condition("Ready", false, "Pending", "the export is not valid"),
        },
        match merged.and_then(|merged| merged.conflict.as_ref()) {
            // The message quotes remote clusters, and the API server limits its length.
            Some(it) => condition("Conflict", true, it.reason, &it.message[..it.message.floor_char_boundary(1024)]),
            None => condition("Conflict", false, "NoConflicts", "no other export disagrees"),
        },
    ];
    object::update_status(export, object::with_conditions(export, &conditions, world.now))
}
