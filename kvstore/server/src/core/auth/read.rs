//! Reads users and roles.

use bytes::Bytes;
use prost::Message;

use super::{Auth, Principal, ROOT};
use crate::{
    core::{encode::Header, failure::Failure},
    pb::{
        authpb::{Permission, permission::Type},
        etcdserverpb as pb,
    },
};

/// A read of users or roles.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum AuthRead {
    Status,
    UserGet(String),
    UserList,
    RoleGet(String),
    RoleList,
    /// The password hash of a user, to authenticate. Only for this process, never for a client.
    Credential(String),
}

/// Password hash of a user, and its revision. It never leaves the process.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Credential {
    #[prost(message, optional, tag = "1")]
    pub(crate) header: Option<pb::ResponseHeader>,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) password_hash: Bytes,
    #[prost(uint64, tag = "3")]
    pub(crate) credential: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) auth_revision: u64,
    /// Log index. etcd's simple tokens end with it.
    #[prost(uint64, tag = "5")]
    pub(crate) index: u64,
}

// === impl Auth ===

impl Auth {
    /// # Errors
    /// When the principal may not read it, or it does not exist.
    pub(crate) fn read(
        &self,
        principal: &Principal,
        read: &AuthRead,
        header: Header,
        index: u64,
    ) -> Result<Bytes, Failure> {
        let header = Some(header.message());
        Ok(match read {
            AuthRead::Status => {
                self.permit_root(principal)?;
                let (enabled, auth_revision) = (self.enabled, self.revision);
                pb::AuthStatusResponse { header, enabled, auth_revision }.encode_to_vec()
            }
            AuthRead::UserGet(name) => {
                // Users may read their own entry.
                self.permit_root(principal)
                    .or_else(|failure| if principal.name() == name { Ok(()) } else { Err(failure) })?;
                let roles = self.users.get(name).ok_or(Failure::UserNotFound)?.roles.clone();
                pb::AuthUserGetResponse { header, roles }.encode_to_vec()
            }
            AuthRead::UserList => {
                self.permit_root(principal)?;
                pb::AuthUserListResponse { header, users: self.users.keys().cloned().collect() }.encode_to_vec()
            }
            AuthRead::RoleGet(name) => {
                let own = self.users.get(principal.name()).is_some_and(|user| user.has(name));
                self.permit_root(principal).or_else(|failure| if own { Ok(()) } else { Err(failure) })?;
                let role = self.roles.get(name).ok_or(Failure::RoleNotFound)?;
                let perm = if name == ROOT { vec![everything()] } else { role.permissions.clone() };
                pb::AuthRoleGetResponse { header, perm }.encode_to_vec()
            }
            AuthRead::RoleList => {
                self.permit_root(principal)?;
                pb::AuthRoleListResponse { header, roles: self.roles.keys().cloned().collect() }.encode_to_vec()
            }
            AuthRead::Credential(name) => {
                if !self.enabled {
                    return Err(Failure::AuthNotEnabled);
                }
                let user = self.users.get(name).ok_or(Failure::AuthFailed)?;
                if user.no_password {
                    return Err(Failure::NoPasswordUser);
                }
                let credential = user.set_at.max(self.disabled_at);
                let password_hash = user.password_hash.clone();
                Credential { header, password_hash, credential, auth_revision: self.revision, index }.encode_to_vec()
            }
        }
        .into())
    }
}

/// The permission shown for the role `root`, whatever was granted to it.
fn everything() -> Permission {
    Permission { perm_type: Type::Readwrite as i32, key: Bytes::new(), range_end: Bytes::from_static(&[0]) }
}
