//! Gives each node its own user in the chart's store, so that the access of one can end.
//!
//! ```text
//!   a pod ──CertificateSigningRequest──> the API server, which adds the pod's account and node
//!                                           │
//!   each pod of the store: signs for that node, and keeps a user for each Node that is not revoked
//! ```
//! Only the pods of the store have the keys of root and of the authority. A certificate is worth nothing without its user.

mod keeper;
mod request;
mod signer;
mod wanted;

pub(super) use self::keeper::Keeper;
pub(super) use self::request::{Request, obtain};

const SIGNER: &str = "causeway.internal/store";
const REQUESTS: &str = "/apis/certificates.k8s.io/v1/certificatesigningrequests";
