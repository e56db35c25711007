//! Reads Kubernetes objects from a directory of YAML and JSON files or from an API server, follows their changes, and
//! writes the objects to tables.
//!
//! ```text
//!   manifests (which files changed) ──text──> document ─┐
//!   applied (rows of the cluster's store) ──objects─────┤
//!   api_objects (lists and watches) ──objects───────────┴─> sink
//!
//!   sink: objects ──> files ──source::ObjectEvent──> current ──> pods, namespaces, services, policy-rules, ...
//!   (one kind a file)    └─ last valid versions, also on disk (copies)
//!           └── what is refused, by file, line and path ──> report ──> alarms, refused-policies
//! ```
//! Changes are handled object by object: each writes only the rows of its object. The directory may have everything
//! that `kubectl apply` accepts; `files` has the rules.
//!
//! [`write`] has the other direction: what an API server gets back.
//!
//! A policy with an unknown field is refused, because without the field it might allow too much.

mod api_objects;
mod api_server;
mod applied;
mod applied_after;
mod applied_copy;
mod current;
mod derived;
mod directory;
mod document;
mod driver;
mod excerpt;
mod files;
mod finding;
mod generated;
mod identity_mode;
mod journal;
mod json;
mod kinds;
mod kubeconfig;
mod label;
mod last_valid;
mod lease;
mod manifests;
mod object_files;
mod objects;
mod observed;
mod paths;
mod policies;
mod policy_options;
mod references;
mod refused;
mod report;
mod secrets;
mod sink;
mod source;
mod spelling;
pub mod strict;
mod timestamp;
pub mod write;
mod yaml;

pub use api_objects::ApiServer;
pub use api_server::{ApiServerOptions, Connection, ConnectionError, PodCidrError, RequestError, WatchedKind};
pub use applied::{Applied, applied_form, applied_name, is_applied, only_on_host};
pub use applied_after::{is_deleted_by, set_preceding_delete, take_preceding_delete};
pub use applied_copy::{APPLIED_COPY, objects_in_copy};
pub use current::Tables;
pub use derived::{derived_name, short_hash};
pub use directory::APPLIED_FOR_0_2;
pub use document::{Document, Reading, Text, Unreadable, read};
pub use driver::{Source, SourceError, run};
pub use excerpt::{Excerpt, excerpt};
pub use identity_mode::IdentityMode;
pub use kinds::{is_namespaced, kind_named};
pub use kubeconfig::{client_config, read_kubeconfig};
pub use lease::Lease;
pub use manifests::{Follower, Manifests};
pub use object_files::{ObjectFiles, ObjectFilesError};
pub use objects::{
    CidrGroup, Object, ObjectKey, ParseOptions, PolicyTarget, Verdict, gateway_object, ingress_claims, ingress_class,
    parse,
};
pub use observed::{Observed, Select, observe};
pub use paths::read_path;
pub use policies::Policies;
pub use policy_options::{OnUnsupported, PolicyOptions};
pub use references::{Objects, dangling_references};
pub use refused::{Refused, Remark};
pub use secrets::{NO_SUCH_SECRET, follow_config_maps, follow_secrets, follow_secrets_at};
