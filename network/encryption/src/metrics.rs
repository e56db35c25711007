//! The metrics, computed when they are read.

use prometheus::proto::MetricFamily;
use runtime::metrics::gauge;

use crate::ipsec;
use crate::reconciler::Reconciler;

pub(crate) fn of(reconciler: &Reconciler) -> Vec<MetricFamily> {
    let count = |wanted: &str| reconciler.states().filter(|(_, state)| *state == wanted).count() as f64;
    let states = ["encrypted", "starting", "unreachable", "clear", "blocked"]
        .map(|state| (vec![state.to_owned()], count(state)));
    let mut all =
        vec![gauge("causeway_encryption_nodes", "Other nodes, by how they are reached", &["state"], states.into())];
    if let Some(ipsec) = reconciler.ipsec() {
        let [keys, states, policies] = ipsec.counts().map(|count| vec![(Vec::new(), count as f64)]);
        let error = |(name, count): (String, u64)| (ipsec::labels_of_error(&name).into(), count as f64);
        let errors = ipsec::errors().into_iter().map(error).collect();
        all.extend([
            gauge("cilium_ipsec_keys", "IPsec keys in use", &[], keys),
            gauge("causeway_ipsec_states", "XFRM states", &[], states),
            gauge("causeway_ipsec_policies", "XFRM policies", &[], policies),
            gauge("cilium_ipsec_xfrm_error", "Packets that the kernel's IPsec has dropped", &["type", "error"], errors),
        ]);
    }
    all
}
