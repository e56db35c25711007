//! What a restore or a recovery changes in the data before any client sees it.

use std::collections::BTreeSet;

use super::{FIRST, each_key};
use crate::{
    core::{
        Failure,
        auth::{Auth, AuthWrite, Principal, ROOT},
        state::{State, Write},
    },
    pb::{
        authpb::UserAddOptions,
        etcdserverpb::{
            AuthUserAddRequest, AuthUserDeleteRequest, AuthUserGrantRoleRequest, DeleteRangeRequest, PutRequest,
        },
    },
};

/// The changes, in this order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Changes {
    /// Each lease that has a key with one of these prefixes ends, with all its keys.
    pub leases_of_prefixes: Vec<String>,
    pub deleted_prefixes: Vec<String>,
    /// Keys and their values.
    pub added: Vec<(String, Vec<u8>)>,
    pub deleted_user_prefixes: Vec<String>,
    /// A user root that is missing for that is added without a password.
    pub enables_auth: bool,
}

// === impl Changes ===

impl Changes {
    pub(crate) fn apply(&self, state: &mut State) -> Result<(), Failure> {
        let leases: BTreeSet<i64> =
            self.leases_of_prefixes.iter().flat_map(|prefix| leases_of(state, prefix)).collect();
        let revokes = leases.into_iter().map(Write::LeaseRevoke);
        let deletes = self.deleted_prefixes.iter().map(|prefix| {
            // No text has this byte.
            let range_end = [prefix.as_bytes(), b"\xff"].concat().into();
            Write::DeleteRange(DeleteRangeRequest { key: prefix.clone().into(), range_end, ..Default::default() })
        });
        let puts = self.added.iter().map(|(key, value)| {
            Write::Put(PutRequest { key: key.clone().into(), value: value.clone().into(), ..PutRequest::default() })
        });
        let users = self.of_users(&state.auth).into_iter().map(Write::Auth);
        // They stop the writes of clients, and only a store that works can end them.
        let alarms = std::mem::take(&mut state.alarms);
        let mut writes = revokes.chain(deletes).chain(puts).chain(users);
        let applied =
            writes.try_for_each(|write| state.apply(runtime::now(), FIRST.1, &Principal::Store, &write).map(drop));
        state.alarms = alarms;
        applied
    }

    fn of_users(&self, auth: &Auth) -> Vec<AuthWrite> {
        let is_deleted = |name: &&str| self.deleted_user_prefixes.iter().any(|prefix| name.starts_with(prefix));
        let delete = |name: &str| AuthWrite::UserDelete(AuthUserDeleteRequest { name: name.to_owned() });
        let mut writes: Vec<_> = auth.user_names().filter(is_deleted).map(delete).collect();
        if !self.enables_auth {
            return writes;
        }
        if auth.user_names().all(|name| name != ROOT) {
            let options = Some(UserAddOptions { no_password: true });
            writes.push(AuthWrite::UserAdd(AuthUserAddRequest {
                name: ROOT.to_owned(),
                options,
                ..Default::default()
            }));
        }
        writes
            .push(AuthWrite::UserGrantRole(AuthUserGrantRoleRequest { user: ROOT.to_owned(), role: ROOT.to_owned() }));
        writes.push(AuthWrite::Enable);
        writes
    }
}

fn leases_of(state: &State, prefix: &str) -> BTreeSet<i64> {
    let mut leases = BTreeSet::new();
    each_key(state, prefix, |_, _, lease| leases.extend((lease != 0).then_some(lease)));
    leases
}
