//! An etcd prefix becomes a table, a table becomes etcd keys.
//!
//! ```text
//!   prefix ──follow──> Core (decode, quarantine, hold) ──────────> rows        nodes ips identities services
//!                        ├── a key that breaks a rule          ──> rejected
//!                        └── a mass delete, an unknown store   ──> alarms
//!   exports ──reconciler──> Exporter ──> keys: leased or not, put again when lost or changed by others
//!   rows ──every 10 s at most──> a snapshot on disk ──at start──> rows of source `restored`
//! ```
//! One import follows one prefix of one cluster's store. Every row is tagged with its [`Origin`], and an import changes rows of
//! its own cluster only. What remote clusters may claim is checked by a [`ClaimValidator`].
//!
//! Fail static: a row is deleted only when its key is proven to be deleted. Losing the store changes nothing here.
//!
//! Not here: connections and their lifecycle, and what a row means.
//!
//! [`Origin`]: tables::Origin

mod alarm_metrics;
mod applied_objects;
mod claim_error;
mod claim_validator;
mod cluster_store;
mod core;
mod decode;
mod driver;
mod export;
mod gone_hosts;
mod health;
mod heartbeat;
mod heartbeat_writer;
mod identities;
mod ips;
mod key_error;
mod metrics;
mod nodes;
mod positions;
mod propagation;
mod restored;
mod running_agent;
mod service_addresses;
mod service_exports;
mod service_exposures;
mod services;
mod shared;
mod slices;
mod snapshot;
mod store_metrics;

pub use self::core::{
    AbsenceProof, Core, Decision, Effect, FLAP_MAX_CHANGES, FLAP_WINDOW, HOLD, HOLD_MIN_KEYS, HOLD_WINDOW, frozen,
    store_unknown_alarm,
};
pub use alarm_metrics::observe_alarms;
pub use claim_error::{AddressError, AddressOwner, ClaimError, LeftOut};
pub use claim_validator::{Admitted, ClaimValidator, ClaimsVersion};
pub use cluster_store::{Cluster, ClusterStore, Reports};
pub use decode::{Decode, Decoded, DeleteHold};
pub use driver::{Import, changed as claims_changed, rest_after};
pub use export::{Exporter, ForeignWrite};
pub use health::{Evidence, Freshness, SourceAge, StoreHealth};
pub use heartbeat_writer::keep_heartbeat;
pub use identities::IdentityDecode;
pub use ips::IpDecode;
pub use key_error::{BrokenRule, KeyError};
pub use metrics::Metrics;
pub use nodes::NodeDecode;
pub use positions::keep_positions;
pub use propagation::{Mark, Propagation};
pub use running_agent::{AGENT_ANSWERS_WITHIN, is_agent_running};
pub use service_addresses::ServiceAddressDecode;
pub use service_exports::{RemoteExport, service_export};
pub use shared::{Shared, SharedDecode};
pub use snapshot::{Persist, SnapshotError, restore, save, save_loop};
pub use store_metrics::observe_store;
