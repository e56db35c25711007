//! Every proof of the demo. To add one, write its function in a file beside this one and add a line to [`PROOFS`].

use std::time::Instant;

use anyhow::Result;

use super::{Demo, cluster_policy, dns, explain, global_service, http, hubble, latency, outage, policy, service, talk};

/// One promise and how it is proven.
pub struct Proof {
    /// What is promised.
    pub promise: &'static str,
    /// It also depends on what the store is.
    pub store: bool,
    /// Proves it; says what was observed.
    pub prove: fn(&mut Demo) -> Result<String>,
}

/// Every proof, in the order of the demo.
pub const PROOFS: [Proof; 11] = [
    Proof { promise: "pods talk across nodes, and the tunnel carries their identity", store: true, prove: talk::prove },
    Proof { promise: "policy by labels, also on running flows", store: false, prove: policy::prove },
    Proof { promise: "a ClusterIP service spreads connections", store: false, prove: service::prove },
    Proof { promise: "a global service spans clusters", store: true, prove: global_service::prove },
    Proof { promise: "policy by cluster", store: false, prove: cluster_policy::prove },
    Proof { promise: "losing the store changes nothing, and work goes on", store: true, prove: outage::prove },
    Proof { promise: "an address reaches the other cluster's kernel", store: false, prove: latency::prove },
    Proof { promise: "it explains itself", store: false, prove: explain::prove },
    Proof { promise: "policy by DNS names", store: false, prove: dns::prove },
    Proof { promise: "Hubble shows the flows of both clusters", store: false, prove: hubble::prove },
    Proof { promise: "HTTP rules hold across clusters", store: false, prove: http::prove },
];

/// The numbers of the proofs that need Hubble.
pub const HUBBLE: [usize; 2] = [10, 11];

/// Runs the proofs of these numbers, every one when there is none, and prints a line for each; true when all held.
pub fn run(demo: &mut Demo, only: &[usize], print: &mut impl FnMut(&str)) -> bool {
    let mut held = true;
    for (number, proof) in (1..).zip(&PROOFS).filter(|(number, _)| only.is_empty() || only.contains(number)) {
        let started = Instant::now();
        match (proof.prove)(demo) {
            Ok(observed) => {
                print(&format!(
                    "proof {number}: {}: {observed} ({:.1} s)",
                    proof.promise,
                    started.elapsed().as_secs_f64()
                ));
            }
            Err(error) => {
                held = false;
                print(&format!("FAILED {number}: {}: {error:#}", proof.promise));
            }
        }
    }
    held
}
