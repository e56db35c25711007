//! Requests of root to the store: reads and changes users and roles.

use anyhow::{Context, Result};
use etcd_client::{Client, Permission, PermissionType, UserAddOptions};
use kvstore::{AuthStatus, Range};
use wire::access;

use super::plan::{Change, Found, HEALTH};

pub(super) async fn read_users(store: &mut Client, status: AuthStatus) -> Result<Found> {
    let mut found = Found { asks: status.enabled, ..Found::default() };
    let roles = role_names(store).await?;
    if roles.iter().any(|role| role == access::MEMBERS) {
        let role =
            store.role_get(access::MEMBERS).await.with_context(|| format!("ask for role {}", access::MEMBERS))?;
        let has = |key: &str| role.permissions().iter().any(|permission| permission.key() == key.as_bytes());
        found.has_members_role = has(HEALTH) && has(access::PLACER_MARK);
    }
    if roles.iter().any(|role| role == access::HOST) {
        let role = store.role_get(access::HOST).await.with_context(|| format!("ask for role {}", access::HOST))?;
        let of_types = |types: &[PermissionType]| {
            let is_one = |permission: &&Permission| types.iter().any(|it| *it as i32 == permission.get_type());
            role.permissions().iter().filter(is_one).map(range).collect()
        };
        found.granted = Some(of_types(&[PermissionType::Readwrite]));
        found.readable = of_types(&[PermissionType::Readwrite, PermissionType::Read]);
    }
    for name in store.user_list().await.context("list the store's users")?.users() {
        let user = store.user_get(name.as_str()).await.with_context(|| format!("ask for user {name}"))?;
        found.users.insert(name.clone(), user.roles().to_vec());
    }
    Ok(found)
}

async fn role_names(store: &mut Client) -> Result<Vec<String>> {
    Ok(store.role_list().await.context("list the store's roles")?.roles().to_vec())
}

fn range(permission: &Permission) -> Range {
    let end = permission.range_end();
    Range { end: (!end.is_empty()).then(|| end.to_vec().into()), ..Range::key(permission.key().to_vec()) }
}

pub(super) async fn apply_change(store: &mut Client, change: &Change) -> Result<()> {
    match change {
        Change::AddRole => {
            store.role_add(access::HOST).await?;
        }
        Change::AddMembersRole => {
            if !role_names(store).await?.iter().any(|role| role == access::MEMBERS) {
                store.role_add(access::MEMBERS).await?;
            }
            store.role_grant_permission(access::MEMBERS, Permission::read(HEALTH)).await?;
            store.role_grant_permission(access::MEMBERS, Permission::read_write(access::PLACER_MARK)).await?;
        }
        Change::Grant(range) | Change::GrantRead(range) => {
            let is_read = matches!(change, Change::GrantRead(_));
            let permission =
                if is_read { Permission::read(&range.key[..]) } else { Permission::read_write(&range.key[..]) };
            let permission = permission.with_range_end(range.end.clone().unwrap_or_default());
            store.role_grant_permission(access::HOST, permission).await?;
        }
        Change::AddUser(name) => {
            // Without a password: only a certificate of this name is this user.
            store.user_add(name.as_str(), "", Some(UserAddOptions::new().with_no_pwd())).await?;
        }
        Change::GiveRole(name, role) => {
            store.user_grant_role(name.as_str(), *role).await?;
        }
        Change::RemoveUser(name) => {
            store.user_delete(name.as_str()).await?;
        }
        Change::AskEverybody => {
            store.auth_enable().await?;
        }
    }
    Ok(())
}
