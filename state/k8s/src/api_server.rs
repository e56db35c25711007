//! The client of a Kubernetes API server: credentials, requests for single objects, lists and watches.

mod connection;
mod error_text;
mod known_objects;
mod node;
mod options;
mod requests;
pub(crate) mod watch;
mod watched_kinds;

pub use connection::{Connection, ConnectionError};
pub use node::PodCidrError;
pub use options::ApiServerOptions;
pub use requests::RequestError;
pub(crate) use watched_kinds::MULTI_CLUSTER;
pub use watched_kinds::WatchedKind;
