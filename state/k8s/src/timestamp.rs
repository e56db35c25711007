//! Times as Kubernetes writes them.

use std::time::SystemTime;

use k8s_openapi::jiff::Timestamp;

/// `2026-01-02T03:04:05Z`.
pub(crate) fn seconds(time: SystemTime) -> String {
    format!("{:.0}", Timestamp::try_from(time).unwrap_or_default())
}

/// `2026-01-02T03:04:05.000006Z`. Fields of this type need exactly six digits.
pub(crate) fn microseconds(time: SystemTime) -> String {
    format!("{:.6}", Timestamp::try_from(time).unwrap_or_default())
}
