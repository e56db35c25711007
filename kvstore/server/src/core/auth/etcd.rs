//! Converts users and roles to and from etcd's format.
//!
//! That format does not have the revision at which a password was set. So after a restore, signed tokens from before
//! the last change of permissions are refused, which is etcd's own rule for requests of keys.

use bytes::Bytes;

use super::{Auth, Role, User};
use crate::pb::authpb::{self, Permission, UserAddOptions, permission::Type};

// === impl Auth ===

impl Auth {
    pub(crate) fn etcd_users(&self) -> impl Iterator<Item = authpb::User> + '_ {
        self.users.iter().map(|(name, user)| authpb::User {
            name: Bytes::copy_from_slice(name.as_bytes()),
            password: user.password_hash.clone(),
            roles: user.roles.clone(),
            options: Some(UserAddOptions { no_password: user.no_password }),
        })
    }

    pub(crate) fn etcd_roles(&self) -> impl Iterator<Item = authpb::Role> + '_ {
        self.roles.iter().map(|(name, role)| authpb::Role {
            name: Bytes::copy_from_slice(name.as_bytes()),
            key_permission: role.permissions.clone(),
        })
    }

    /// # Errors
    /// When a name is not UTF-8.
    pub(crate) fn from_etcd(
        (enabled, revision): (bool, u64),
        users: Vec<authpb::User>,
        roles: Vec<authpb::Role>,
    ) -> Result<Self, String> {
        let text = |name: &Bytes| {
            String::from_utf8(name.to_vec()).map_err(|_| format!("the name {} is no text", name.escape_ascii()))
        };
        let mut auth = Self { enabled, revision: revision.max(1), ..Self::default() };
        for user in users {
            let mut roles = user.roles;
            roles.sort_unstable();
            roles.dedup();
            let no_password = user.options.is_some_and(|options| options.no_password);
            let known =
                User { password_hash: user.password, no_password, roles, set_at: auth.revision, ..User::default() };
            auth.users.insert(text(&user.name)?, known);
        }
        for role in roles {
            auth.roles.insert(text(&role.name)?, Role { permissions: united(role.key_permission) });
        }
        auth.refresh(|_, _| true);
        auth.count();
        Ok(auth)
    }
}

/// etcd may have two permissions for the same keys, and both apply.
fn united(mut permissions: Vec<Permission>) -> Vec<Permission> {
    permissions.sort_by(|a, b| (&a.key, &a.range_end).cmp(&(&b.key, &b.range_end)));
    permissions.dedup_by(|later, kept| {
        let same = later.key == kept.key && later.range_end == kept.range_end;
        if same && later.perm_type != kept.perm_type {
            kept.perm_type = Type::Readwrite as i32;
        }
        same
    });
    permissions
}
