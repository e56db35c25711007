//! Tests the API server and its embedded store, reading them as other clusters do.
#![expect(clippy::unwrap_used, reason = "a test may fail where it stands")]

mod bench;
#[path = "../../../kvstore/server/tests/edge/certificates.rs"]
mod certificates;
mod copies;
mod manifests;
mod readers;
mod replay;
mod restarts;
mod users;
