//! Tests the formats with bytes that Cilium wrote, and the decoders with invalid bytes.
#![expect(clippy::unwrap_used, reason = "a test may fail where it stands")]

mod built;
mod corpus;
mod golden;
mod round_trip;
mod store;
