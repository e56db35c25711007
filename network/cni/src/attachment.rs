//! An attachment: a sandbox, and the name of its interface.

use serde::{Deserialize, Deserializer};

/// Identifies an attachment, in the form in which the runtime passes it to GC.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct Attachment {
    #[serde(rename = "containerID")]
    pub(crate) container_id: String,
    pub(crate) ifname: String,
}

/// Reads a list that is present. libcni writes an empty one as `null`.
pub(crate) fn listed<'de, D: Deserializer<'de>>(list: D) -> Result<Option<Vec<Attachment>>, D::Error> {
    Option::deserialize(list).map(|list: Option<Vec<Attachment>>| Some(list.unwrap_or_default()))
}

// === impl Attachment ===

impl Attachment {
    /// Reads the attachment from the owner of an address, which [`crate::call::Call::owner`] writes.
    pub(crate) fn of_owner(owner: &str) -> Option<Self> {
        let mut parts = owner.split(':').skip(1);
        let (container_id, ifname) = (parts.next()?.to_owned(), parts.next()?.to_owned());
        parts.next().is_none().then_some(Self { container_id, ifname })
    }

    /// Returns the ID by which the agent finds the endpoint.
    pub(crate) fn id(&self) -> String {
        format!("cni-attachment-id:{}:{}", self.container_id, self.ifname)
    }

    /// Returns whether `causeway endpoint add` made it, so that no container runtime knows it.
    pub(crate) fn is_by_hand(&self) -> bool {
        self.container_id.starts_with(api::BY_HAND)
    }
}
