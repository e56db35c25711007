//! Chaos scenarios on real nodes. Each runs under `traffic`, and leaves the stage as it found it.

mod control_plane;
mod karpenter;
mod large_namespace;
mod machines;
mod random_faults;
mod store_data;
mod store_members;

use super::proofs::Step;

pub(super) const SCENARIOS: [Step; 10] = [
    ("api-server-down", control_plane::api_server_down),
    ("webhook-hangs", control_plane::webhook_hangs),
    ("crds-missing", control_plane::crds_missing),
    ("clocks-apart", machines::clocks_apart),
    ("disk-full", machines::disk_full),
    ("node-replaced", machines::node_replaced),
    ("store-data-kept", store_data::outlives_its_nodes),
    ("karpenter", karpenter::replaces_the_nodes_of_the_store),
    ("store-members-lost", store_members::each_is_lost),
    ("namespace-deleted", large_namespace::deleted),
];

/// Runs only when it is named, because it leaves east with a further node.
pub(super) const RANDOM_FAULTS: Step = ("random-faults", random_faults::hold);
