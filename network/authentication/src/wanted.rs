//! Which node must prove which identity: those that rules with authentication name, wherever the ipcache has them.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;

use model::{Authentication, NumericIdentity, Prefix};
use statedb::Change;
use tables::{IpcacheRow, PolicyKey, PolicyMapRow};

pub(crate) type ByNode = BTreeMap<IpAddr, BTreeSet<NumericIdentity>>;

#[derive(Default)]
pub(crate) struct Wanted {
    rows: BTreeSet<PolicyKey>,
    addresses: HashMap<Prefix, (NumericIdentity, IpAddr)>,
    /// How many addresses of an identity a node has.
    hosts: BTreeMap<(NumericIdentity, IpAddr), usize>,
}

impl Wanted {
    /// Returns whether the result may be another.
    pub(crate) fn update(&mut self, policy: Vec<Change<PolicyMapRow>>, ipcache: Vec<Change<IpcacheRow>>) -> bool {
        let mut has_changed = false;
        for change in policy {
            has_changed |= match &change {
                Change::Upsert(row) if matches!(row.authentication, Some((Authentication::Required, _))) => {
                    self.rows.insert(row.key)
                }
                _ => self.rows.remove(&change.row().key),
            };
        }
        for change in ipcache {
            let row = change.row();
            let is_pod = matches!(change, Change::Upsert(_)) && row.identity.is_allocated();
            let before = match row.tunnel_endpoint.filter(|_| is_pod) {
                Some(node) => {
                    let count = self.hosts.entry((row.identity, node)).or_default();
                    *count += 1;
                    has_changed |= *count == 1;
                    self.addresses.insert(row.prefix, (row.identity, node))
                }
                None => self.addresses.remove(&row.prefix),
            };
            if let Some((pair, count)) = before.and_then(|pair| Some((pair, self.hosts.get_mut(&pair)?))) {
                *count -= 1;
                if *count == 0 {
                    self.hosts.remove(&pair);
                    has_changed = true;
                }
            }
        }
        has_changed
    }

    pub(crate) fn by_node(&self) -> ByNode {
        let named: BTreeSet<_> = self.rows.iter().map(|key| key.remote).collect();
        let names_all = named.iter().any(|it| *it == NumericIdentity::UNKNOWN || it.is_aggregate());
        let mut found = ByNode::new();
        for (identity, node) in self.hosts.keys().take_while(|_| !named.is_empty()) {
            if names_all || named.contains(identity) {
                found.entry(*node).or_default().insert(*identity);
            }
        }
        found
    }
}
