//! Collects the named ports of pods by identity, for the identities that have no labels for them: those of pods that ran
//! before an upgrade, and of Cilium before 1.20.

use std::collections::{BTreeMap, BTreeSet};

use model::{EndpointId, NamedPort, NumericIdentity, Prefix};
use tables::Origin;

use crate::Core;

/// Where a pod is known from.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Pod {
    Local(EndpointId),
    Published((Prefix, Origin)),
}

#[derive(Default)]
pub(super) struct NamedPorts {
    /// Only pods that have named ports.
    pods: BTreeMap<Pod, (NumericIdentity, Vec<NamedPort>)>,
    /// How many pods have each port.
    counts: BTreeMap<NumericIdentity, BTreeMap<NamedPort, usize>>,
    changed: BTreeSet<NumericIdentity>,
}

impl NamedPorts {
    /// A pod has this identity and these ports; `None`: it is gone.
    pub(super) fn handle(&mut self, pod: Pod, now: Option<(NumericIdentity, &[NamedPort])>) {
        if let Some((identity, ports)) = self.pods.remove(&pod) {
            let counts = self.counts.entry(identity).or_default();
            for port in ports {
                counts.entry(port).and_modify(|count| *count -= 1);
            }
            self.changed.insert(identity);
        }
        if let Some((identity, ports)) = now.filter(|(_, ports)| !ports.is_empty()) {
            for port in ports {
                *self.counts.entry(identity).or_default().entry(port.clone()).or_default() += 1;
            }
            self.pods.insert(pod, (identity, ports.to_vec()));
            self.changed.insert(identity);
        }
    }

    /// Forgets the pods that are not local.
    pub(super) fn forget_published(&mut self) {
        let published: Vec<Pod> = self.pods.keys().filter(|pod| matches!(pod, Pod::Published(_))).cloned().collect();
        published.into_iter().for_each(|pod| self.handle(pod, None));
    }

    pub(super) fn tell(&mut self, core: &mut Core) {
        for identity in std::mem::take(&mut self.changed) {
            let mut counts = self.counts.remove(&identity).unwrap_or_default();
            counts.retain(|_, count| *count > 0);
            core.handle_named_ports(identity, counts.keys().cloned().collect());
            if !counts.is_empty() {
                self.counts.insert(identity, counts);
            }
        }
    }
}
