//! Chaos scenarios on real nodes. Each runs under `traffic`, and leaves the stage as it found it.

mod control_plane;
mod large_namespace;
mod machines;

use super::proofs::Step;

pub(super) const SCENARIOS: [Step; 7] = [
    ("api-server-down", control_plane::api_server_down),
    ("webhook-hangs", control_plane::webhook_hangs),
    ("crds-missing", control_plane::crds_missing),
    ("clocks-apart", machines::clocks_apart),
    ("disk-full", machines::disk_full),
    ("node-replaced", machines::node_replaced),
    ("namespace-deleted", large_namespace::deleted),
];
