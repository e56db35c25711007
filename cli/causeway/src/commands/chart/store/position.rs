//! How far the store had come when the placer last looked at it.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Position {
    pub(super) store_id: u64,
    pub(super) revision: i64,
}

impl Position {
    /// Revisions count only within one store, since a restore lowers them.
    pub(super) fn is_behind(self, earlier: Self) -> bool {
        self.store_id == earlier.store_id && self.revision < earlier.revision
    }

    /// What is lost if the store's mark is here now, in words.
    pub(super) fn loss_since(self, earlier: Self) -> Option<String> {
        self.is_behind(earlier).then(|| {
            format!(
                "the store had gone back to before revision {}, because its members came back with older disks",
                earlier.revision
            )
        })
    }
}
