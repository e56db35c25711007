//! What a restore or a recovery changes in the data before any client sees it.

use std::collections::BTreeSet;

use super::{FIRST, each_key};
use crate::{
    core::{
        Failure,
        auth::{AuthWrite, Principal, ROOT},
        state::{State, Write},
    },
    pb::{
        authpb::UserAddOptions,
        etcdserverpb::{AuthUserAddRequest, AuthUserGrantRoleRequest, DeleteRangeRequest, PutRequest},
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
    /// For data without users: adds root, without a password, and enables authentication.
    pub admits_only_root: bool,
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
        let users = self.admits_only_root.then(only_root).into_iter().flatten().map(Write::Auth);
        // They stop the writes of clients, and only a store that works can end them.
        let alarms = std::mem::take(&mut state.alarms);
        let mut writes = revokes.chain(deletes).chain(puts).chain(users);
        let applied =
            writes.try_for_each(|write| state.apply(runtime::now(), FIRST.1, &Principal::Store, &write).map(drop));
        state.alarms = alarms;
        applied
    }
}

fn only_root() -> [AuthWrite; 3] {
    let options = Some(UserAddOptions { no_password: true });
    [
        AuthWrite::UserAdd(AuthUserAddRequest { name: ROOT.to_owned(), options, ..Default::default() }),
        AuthWrite::UserGrantRole(AuthUserGrantRoleRequest { user: ROOT.to_owned(), role: ROOT.to_owned() }),
        AuthWrite::Enable,
    ]
}

fn leases_of(state: &State, prefix: &str) -> BTreeSet<i64> {
    let mut leases = BTreeSet::new();
    each_key(state, prefix, |_, _, lease| leases.extend((lease != 0).then_some(lease)));
    leases
}
