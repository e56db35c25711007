//! The resources that are copied from the cluster's store: their prefixes, and how to tell
//! whether a key is the cluster's.

use clustermesh::Own;
use reflector::DeleteHold;
use wire::{DecodeError, Source};

/// One resource that is copied.
pub(super) trait Shape: Send + Sync + 'static {
    const RESOURCE: &'static str;
    const DELETE_HOLD: DeleteHold;
    /// The same as `reflector::Decode::REFUSAL_WITHDRAWS`.
    const REFUSAL_WITHDRAWS: bool = false;
    /// The same as `reflector::Decode::IS_OF_OPERATOR`.
    const IS_OF_OPERATOR: bool = false;

    fn prefix(own: &Own) -> String;

    /// The same as `reflector::Decode::announces_delete`. The value is copied, so that other clusters see it, too.
    fn announces_delete(_value: &[u8]) -> bool {
        false
    }

    /// Whether this key belongs to the cluster.
    ///
    /// # Errors
    ///
    /// When the value cannot be decoded.
    fn is_ours(_own: &Own, _key: &str, _name: &str, _value: &[u8]) -> Result<bool, DecodeError> {
        Ok(true)
    }
}

pub(super) struct Nodes;
pub(super) struct Services;
pub(super) struct ServiceExports;
pub(super) struct EndpointSlices;
pub(super) struct Identities;
pub(super) struct Ips;

impl Shape for Nodes {
    const RESOURCE: &'static str = "nodes";
    const DELETE_HOLD: DeleteHold = DeleteHold::Every;

    fn prefix(own: &Own) -> String {
        wire::node::prefix(Source::State, &own.name)
    }

    fn announces_delete(value: &[u8]) -> bool {
        wire::node::is_removed(value)
    }
}

impl Shape for Services {
    const RESOURCE: &'static str = "services";
    const IS_OF_OPERATOR: bool = true;
    const DELETE_HOLD: DeleteHold = DeleteHold::MassOnly;

    fn prefix(own: &Own) -> String {
        wire::service::prefix(Source::State, &own.name)
    }
}

impl Shape for ServiceExports {
    const RESOURCE: &'static str = "serviceexports";
    const IS_OF_OPERATOR: bool = true;
    const DELETE_HOLD: DeleteHold = DeleteHold::MassOnly;

    fn prefix(own: &Own) -> String {
        wire::service_export::prefix(Source::State, &own.name)
    }
}

impl Shape for EndpointSlices {
    const RESOURCE: &'static str = "endpointslices";
    const IS_OF_OPERATOR: bool = true;
    const DELETE_HOLD: DeleteHold = DeleteHold::MassOnly;

    fn prefix(own: &Own) -> String {
        wire::endpoint_slice::prefix(Source::State, &own.name)
    }
}

impl Shape for Identities {
    const RESOURCE: &'static str = "identities";
    const DELETE_HOLD: DeleteHold = DeleteHold::MassOnly;

    fn prefix(_: &Own) -> String {
        wire::identity::id_prefix(Source::State)
    }

    fn is_ours(own: &Own, key: &str, name: &str, value: &[u8]) -> Result<bool, DecodeError> {
        let (number, labels) = wire::identity::decode(key, name, value)?;
        Ok(own.layout.owns(own.id, number) && labels.cluster() == Some(own.name.as_str()))
    }
}

impl Shape for Ips {
    const RESOURCE: &'static str = "ip";
    const DELETE_HOLD: DeleteHold = DeleteHold::SameRevision;
    const REFUSAL_WITHDRAWS: bool = true;

    fn prefix(_: &Own) -> String {
        wire::ip::prefix(Source::State)
    }

    fn is_ours(own: &Own, key: &str, name: &str, value: &[u8]) -> Result<bool, DecodeError> {
        let entry = wire::ip::decode(key, name, value)?;
        Ok(entry.identity.is_reserved() || own.layout.owns(own.id, entry.identity))
    }
}
