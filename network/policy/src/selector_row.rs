//! Table `policy-selectors`: the selectors in use, for `causeway policy selectors`.

use std::sync::Arc;

use model::NumericIdentity;
use statedb::Row;

/// A selector, its number of users and the identities that it selects.
#[derive(Debug, Clone, PartialEq)]
pub struct SelectorRow {
    /// The selector as text.
    pub selector: Arc<str>,
    /// The number of uses by policies of local identities.
    pub users: usize,
    /// The identities that it selects.
    pub identities: Vec<NumericIdentity>,
}

impl Row for SelectorRow {
    type Key = Arc<str>;
    const TABLE: &'static str = "policy-selectors";
    const COLUMNS: &'static [&'static str] = &["SELECTOR", "USERS", "IDENTITIES"];

    fn key(&self) -> Arc<str> {
        Arc::clone(&self.selector)
    }

    fn cells(&self) -> Vec<String> {
        let identities = self.identities.iter().map(ToString::to_string).collect::<Vec<_>>();
        vec![self.selector.to_string(), self.users.to_string(), identities.join(",")]
    }
}
