//! Table `policy-progress`: how far `policy` has processed its inputs. It has one row.
//!
//! With it, `ipcache` announces an address only after policy knows its identity. Written by `policy`; read by `ipcache`
//! and `datapath`.

use statedb::Row;

/// All changes up to these revisions are included in table `policy-map` at its revision `policy_map`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PolicyProgress {
    /// Revision of table `identities`.
    pub identities: u64,
    /// Revision of table `policy-rules`.
    pub rules: u64,
    /// Revision of table `endpoints`.
    pub endpoints: u64,
    /// The revision of table `policy-map` with the result.
    pub policy_map: u64,
}

impl Row for PolicyProgress {
    type Key = ();
    const TABLE: &'static str = "policy-progress";
    const COLUMNS: &'static [&'static str] = &["IDENTITIES", "RULES", "ENDPOINTS", "POLICY MAP"];

    fn key(&self) {}

    fn cells(&self) -> Vec<String> {
        [self.identities, self.rules, self.endpoints, self.policy_map].map(|revision| revision.to_string()).into()
    }
}
