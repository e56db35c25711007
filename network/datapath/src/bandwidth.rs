//! The limits of pods' bandwidth. No table has them: the pinned map lasts as long as the pods do.

use crate::{
    MapId,
    kernel::{Kernel, KernelError, Pinned},
};
use ebpf_abi::{Bandwidth, Limit, Plain};
use model::EndpointId;
use std::path::Path;

/// Sets the limits of a new endpoint, in bits a second and with 0 for none, in place of those of an earlier one with its ID.
///
/// # Errors
/// The kernel's refusal.
pub fn set(bpf_root: &Path, endpoint: EndpointId, egress: u64, ingress: u64) -> Result<(), KernelError> {
    let (key, mut kernel) = (u32::from(endpoint.0).as_bytes().to_vec(), Pinned::new(bpf_root));
    if (egress, ingress) == (0, 0) {
        return kernel.delete(MapId::Bandwidth, &[key]);
    }
    let limit = |bits: u64| Limit { bytes_per_second: bits.div_ceil(8), busy_until: 0 };
    // A tenth more, so that it is the pod's own queue that drops, as long as the pod has it.
    let value = Bandwidth { egress: limit(egress), ingress: limit(ingress.saturating_add(ingress / 10)) };
    kernel.update(MapId::Bandwidth, &[(key, value.as_bytes().to_vec())])
}
