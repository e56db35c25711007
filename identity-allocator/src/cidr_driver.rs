//! The task that runs [`Cidrs`] on the tables.

use std::path::PathBuf;

use model::{ClusterName, Families, NumericIdentity, Prefix, Source};
use statedb::{Change, Initializer, Reader, Row, Snapshot, Writer};
use tables::{CidrIdentity, Identity, Origin, PolicyRule};

use crate::{CidrOp, Cidrs, numbers_file};

/// The tables that [`run_cidrs`] reads and writes, and its settings.
pub struct CidrInputs {
    /// The rules in force.
    pub rules: Reader<PolicyRule>,
    /// Receives the labels of the CIDRs.
    pub identities: Writer<Identity>,
    /// Receives the CIDRs with their identities.
    pub cidrs: Writer<CidrIdentity>,
    /// Our own cluster.
    pub cluster: ClusterName,
    /// The IP families of the pods.
    pub families: Families,
    /// The file in which the numbers are saved.
    pub file: PathBuf,
}

/// Runs until the future is dropped. The CIDRs of the previous run are in the tables as soon as this function returns.
pub fn run_cidrs(inputs: CidrInputs) -> impl Future<Output = ()> + Send + 'static {
    let announced = (inputs.identities.announce("cidr"), inputs.cidrs.announce("cidr"));
    let restored = numbers_file::load(&inputs.file).unwrap_or_else(|error| {
        tracing::error!(
            error = runtime::chain(&error),
            "cannot read the identity numbers that CIDRs had before the restart"
        );
        Vec::new()
    });
    let restored = restored.iter().filter_map(|(labels, identity)| Some((model::prefix_of(labels)?, *identity)));
    let cidrs = Cidrs::restored(restored);
    for (prefix, identity) in cidrs.held() {
        inputs.give(prefix, identity);
    }
    follow(inputs, cidrs, announced)
}

async fn follow(
    inputs: CidrInputs,
    mut cidrs: Cidrs<<PolicyRule as Row>::Key>,
    announced: (Initializer<Identity>, Initializer<CidrIdentity>),
) {
    let mut announced = Some(announced);
    inputs.rules.wait_for(Snapshot::is_initialised).await;
    let mut rules = inputs.rules.changes();
    loop {
        let mut ops = Vec::new();
        for change in rules.drain() {
            let rule = matches!(change, Change::Upsert(_)).then(|| &*change.row().rule);
            ops.extend(cidrs.handle_rule(change.row().key(), rule));
        }
        if announced.is_some() {
            ops.extend(cidrs.handle_complete());
        }
        if !ops.is_empty() {
            // Save first. After a crash, the numbers that policy rows use must be known.
            inputs.save(&cidrs);
        }
        for op in ops {
            match op {
                CidrOp::Given(prefix, identity) => inputs.give(prefix, identity),
                CidrOp::Gone(prefix, identity) => {
                    inputs.cidrs.delete(&prefix);
                    inputs.identities.delete(&identity);
                }
                CidrOp::Exhausted(prefix) => {
                    tracing::error!(%prefix, "no identity number is left for a CIDR of a policy: the CIDR selects nothing");
                }
            }
        }
        if let Some((identities, ranges)) = announced.take() {
            identities.done();
            ranges.done();
        }
        rules.wait().await;
    }
}

// === impl CidrInputs ===

impl CidrInputs {
    /// Writes the identity first, because readers of the CIDR look it up.
    fn give(&self, prefix: Prefix, identity: NumericIdentity) {
        let origin = Origin::new(Source::Local, self.cluster.clone());
        let labels = self.families.labels(prefix);
        self.identities.upsert(Identity { id: identity, labels, origin, create_revision: 0 });
        self.cidrs.upsert(CidrIdentity { prefix, identity });
    }

    fn save(&self, cidrs: &Cidrs<<PolicyRule as Row>::Key>) {
        let held: Vec<_> = cidrs.held().map(|(prefix, identity)| (self.families.labels(prefix), identity)).collect();
        if let Err(error) = numbers_file::save(&self.file, held.iter().map(|(labels, identity)| (labels, *identity))) {
            tracing::error!(
                error = runtime::chain(&error),
                "cannot save the identity numbers of CIDRs: they may change at a restart"
            );
        }
    }
}
