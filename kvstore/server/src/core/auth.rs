//! Users, roles and their permissions. They are part of the replicated state: the same on every member, in checkpoints
//! and in snapshots.
//!
//! ```text
//!  Caller (from connection and headers) ─identify─> Principal (user, revision of the permissions) ─permit─> request
//! ```
//! Every change increments the revision of the permissions. A request that was permitted at one revision is checked
//! again at another. A token is valid only for the password that it was issued for: `credential` is the revision of
//! that password.

mod caller;
mod change;
mod etcd;
mod grants;
mod read;
mod rows;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{failure::Failure, span::Span};
use crate::pb::authpb::Permission;
use grants::Grants;

pub(crate) use caller::{Caller, Principal, Proof};
pub(crate) use change::AuthWrite;
pub(crate) use read::{AuthRead, Credential};
pub(crate) use rows::AuthRows;

/// The user that must exist while authentication is enabled, and the role that has all permissions.
pub(crate) const ROOT: &str = "root";
/// The role that may change the members, which in etcd only root may. It gives no other permission.
const MEMBERS: &str = "causeway:members";
/// Accounted bytes per user, role or permission, in addition to its texts: their tree nodes and lists may be half full.
const ROW_BYTES: u64 = 256;

/// Kind of access to keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    Read,
    Write,
}

/// Privilege needed for a request that does not concern keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Privilege {
    None,
    User,
    Members,
    Root,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Auth {
    enabled: bool,
    revision: u64,
    /// The revision at which authentication was last disabled. Older tokens are invalid.
    disabled_at: u64,
    users: BTreeMap<String, User>,
    roles: BTreeMap<String, Role>,
    bytes: u64,
}

#[derive(Debug, Clone, PartialEq, Default)]
struct User {
    /// A bcrypt hash. An empty one matches no password.
    password_hash: Bytes,
    no_password: bool,
    /// Sorted.
    roles: Vec<String>,
    /// The revision at which the password was set.
    set_at: u64,
    /// The permissions of all its roles, merged.
    grants: Grants,
}

#[derive(Debug, Clone, PartialEq, Default)]
struct Role {
    /// Sorted by key. At most one per pair of key and range end.
    permissions: Vec<Permission>,
}

// === impl Auth ===

impl Default for Auth {
    fn default() -> Self {
        // As in etcd.
        Self { enabled: false, revision: 1, disabled_at: 0, users: BTreeMap::new(), roles: BTreeMap::new(), bytes: 0 }
    }
}

impl Auth {
    pub(crate) fn is_enabled(&self) -> bool {
        self.enabled
    }

    pub(crate) fn revision(&self) -> u64 {
        self.revision
    }

    pub(crate) fn user_names(&self) -> impl Iterator<Item = &str> {
        self.users.keys().map(String::as_str)
    }

    /// Accounted bytes.
    pub(crate) fn size(&self) -> u64 {
        self.bytes
    }

    /// The principal of a request.
    ///
    /// # Errors
    /// When the token is unknown, expired or revoked.
    pub(crate) fn identify(&self, caller: &Caller) -> Result<Principal, Failure> {
        if !self.enabled {
            return Ok(Principal::Anonymous);
        }
        match caller {
            Caller::Anonymous => Ok(Principal::Anonymous),
            Caller::BadToken => Err(Failure::InvalidAuthToken),
            Caller::User { name, proof } => {
                let revision = match proof {
                    Proof::Certificate => self.revision,
                    Proof::Token { credential } if self.credential(name) == Some(*credential) => self.revision,
                    Proof::Token { .. } => return Err(Failure::InvalidAuthToken),
                    // A signed token would outlive the password. etcd checks this only for requests of keys; we check
                    // it always.
                    Proof::Signed { revision } if self.credential(name).is_some_and(|since| *revision < since) => {
                        return Err(Failure::AuthOldRevision);
                    }
                    Proof::Signed { revision } => *revision,
                };
                Ok(Principal::User { name: name.clone(), revision })
            }
        }
    }

    /// The revision from which tokens for this user are valid; `None` if there is no such user.
    fn credential(&self, name: &str) -> Option<u64> {
        self.users.get(name).map(|user| user.set_at.max(self.disabled_at))
    }

    /// # Errors
    /// When the principal may not read or write these keys now.
    pub(crate) fn permit_keys(&self, principal: &Principal, access: Access, span: &Span) -> Result<(), Failure> {
        if !self.enabled {
            return Ok(());
        }
        let (name, revision) = match principal {
            Principal::Store => return Ok(()),
            Principal::Anonymous => return Err(Failure::UserEmpty),
            Principal::User { name, revision } => (name, *revision),
        };
        if revision != self.revision {
            return Err(Failure::AuthOldRevision);
        }
        let user = self.users.get(&**name).ok_or(Failure::PermissionDenied)?;
        if user.is_root() || user.grants.allow(access, span) { Ok(()) } else { Err(Failure::PermissionDenied) }
    }

    /// # Errors
    /// When the caller may not watch these keys now.
    pub(crate) fn permit_watch(&self, caller: &Caller, span: &Span) -> Result<(), Failure> {
        self.permit_keys(&self.identify(caller)?, Access::Read, span)
    }

    /// # Errors
    /// When the principal does not have the role `root`.
    pub(crate) fn permit_root(&self, principal: &Principal) -> Result<(), Failure> {
        if !self.enabled {
            return Ok(());
        }
        match principal {
            Principal::Store => Ok(()),
            Principal::User { name, .. } if !name.is_empty() => {
                let user = self.users.get(&**name).ok_or(Failure::UserNotFound)?;
                if user.is_root() { Ok(()) } else { Err(Failure::PermissionDenied) }
            }
            Principal::Anonymous | Principal::User { .. } => Err(Failure::UserEmpty),
        }
    }

    /// # Errors
    /// When the principal may not change the members.
    pub(crate) fn permit_members(&self, principal: &Principal) -> Result<(), Failure> {
        let has_role = self.users.get(principal.name()).is_some_and(|user| user.has(MEMBERS));
        if has_role { Ok(()) } else { self.permit_root(principal) }
    }

    /// # Errors
    /// When the principal is anonymous or unknown. etcd accepts any name in a certificate or a signed token here.
    pub(crate) fn permit_user(&self, principal: &Principal) -> Result<(), Failure> {
        match principal {
            Principal::Anonymous if self.enabled => Err(Failure::UserEmpty),
            Principal::User { name, .. } if self.enabled && !self.users.contains_key(&**name) => {
                Err(Failure::PermissionDenied)
            }
            Principal::Store | Principal::Anonymous | Principal::User { .. } => Ok(()),
        }
    }
}

// === impl User ===

impl User {
    fn is_root(&self) -> bool {
        self.has(ROOT)
    }

    fn has(&self, role: &str) -> bool {
        self.roles.binary_search_by(|own| own.as_str().cmp(role)).is_ok()
    }
}
