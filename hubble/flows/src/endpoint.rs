//! One end of a flow. All flows of a pod share it, so that a flow copies no labels.

use std::ops::Deref;
use std::sync::Arc;

use bytes::{Buf, BufMut};
use prost::encoding::{DecodeContext, WireType};
use prost::{DecodeError, Message};

use crate::pb::Workload;

/// The labels that name an application, in the order in which they count.
const APP_LABELS: [&str; 3] = ["k8s:app.kubernetes.io/name=", "k8s:k8s-app=", "k8s:app="];

/// The message `flow.Endpoint`. Clones are cheap.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Endpoint(Arc<EndpointFields>);

/// The fields of `flow.Endpoint` in `proto/flow.proto`.
#[derive(Clone, PartialEq, Eq, Hash, Message)]
pub struct EndpointFields {
    #[prost(uint32, tag = "1")]
    pub id: u32,
    #[prost(uint32, tag = "2")]
    pub identity: u32,
    #[prost(string, tag = "3")]
    pub namespace: String,
    #[prost(string, repeated, tag = "4")]
    pub labels: Vec<String>,
    #[prost(string, tag = "5")]
    pub pod_name: String,
    #[prost(message, repeated, tag = "6")]
    pub workloads: Vec<Workload>,
    #[prost(string, tag = "7")]
    pub cluster_name: String,
}

// === impl EndpointFields ===

impl EndpointFields {
    /// The application that its labels name.
    pub fn app(&self) -> Option<&str> {
        let value = |prefix: &&str| self.labels.iter().find_map(|label| label.strip_prefix(*prefix));
        APP_LABELS.iter().find_map(value)
    }

    /// Its reserved label, such as `reserved:world`. That of the API server goes before that of its node.
    pub fn reserved_label(&self) -> Option<&str> {
        let reserved = self.labels.iter().map(String::as_str).filter(|label| label.starts_with("reserved:"));
        reserved.min_by_key(|label| *label != "reserved:kube-apiserver")
    }

    /// Whether it is outside of all clusters.
    pub fn is_world(&self) -> bool {
        self.labels.iter().any(|label| label.starts_with("reserved:world"))
    }
}

// === impl Endpoint ===

impl From<EndpointFields> for Endpoint {
    fn from(fields: EndpointFields) -> Self {
        Self(Arc::new(fields))
    }
}

impl Deref for Endpoint {
    type Target = EndpointFields;

    fn deref(&self) -> &EndpointFields {
        &self.0
    }
}

impl Message for Endpoint {
    fn encode_raw(&self, buffer: &mut impl BufMut) {
        self.0.encode_raw(buffer);
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buffer: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        Arc::make_mut(&mut self.0).merge_field(tag, wire_type, buffer, context)
    }

    fn encoded_len(&self) -> usize {
        self.0.encoded_len()
    }

    fn clear(&mut self) {
        *self = Self::default();
    }
}
