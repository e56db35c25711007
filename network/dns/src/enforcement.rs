//! Tells whether the kernel treats an address as the `toFQDNs` rules of its name say.

use std::net::IpAddr;
use std::sync::Arc;

use model::{Label, NamePattern, Prefix};

use crate::Inputs;

/// The addresses of an answer, and the patterns that its name matches.
pub(crate) struct Awaited {
    pub(crate) addresses: Vec<IpAddr>,
    pub(crate) patterns: Arc<[NamePattern]>,
}

impl Awaited {
    /// Drops the addresses that the kernel has. Returns whether none is left.
    ///
    /// The ipcache is enough to look at: its rows are written after the policy rows of their identity.
    pub(crate) fn is_enforced(&mut self, inputs: &Inputs) -> bool {
        let in_kernel = *inputs.kernel_ipcache.borrow();
        let (ipcache, identities) = (inputs.ipcache.snapshot(), inputs.identities.snapshot());
        let labels: Vec<_> = self.patterns.iter().map(Label::fqdn).collect();
        self.addresses.retain(|address| {
            let Some(row) = ipcache.get(&Prefix::host(*address)) else { return true };
            // A pod or a node keeps its own identity.
            if row.identity.scope() != model::IdentityScope::Cidr {
                return false;
            }
            let has = |label| identities.get(&row.identity).is_some_and(|it| it.labels.iter().any(|own| own == label));
            row.revision() > in_kernel || !labels.iter().all(has)
        });
        self.addresses.is_empty()
    }
}
