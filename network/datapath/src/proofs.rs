//! The map of identities that other nodes have proved to host.

use crate::{
    MapId, addr,
    kernel::{Kernel, KernelError, Pinned},
};
use ebpf_abi::Plain;
use model::NumericIdentity;
use std::{net::IpAddr, path::Path};

/// A node's address, and an identity.
pub type Pair = (IpAddr, NumericIdentity);

/// The pinned map. Its values are the ends of the proofs, in seconds since 1970; the kernel does not read them.
pub struct Proofs(Pinned);

impl Proofs {
    #[must_use]
    pub fn new(bpf_root: &Path) -> Self {
        Self(Pinned::new(bpf_root))
    }

    /// # Errors
    /// The kernel's refusal.
    pub fn read(&mut self) -> Result<Vec<(Pair, u64)>, KernelError> {
        let read = |(key, value): (Vec<u8>, Vec<u8>)| {
            let key = ebpf_abi::Proof::from_bytes(&key)?;
            Some(((addr::ip6(key.node).to_canonical(), NumericIdentity::new(key.identity)), u64::from_bytes(&value)?))
        };
        Ok(self.0.dump(MapId::Auth)?.into_iter().filter_map(read).collect())
    }

    /// # Errors
    /// The kernel's refusal.
    pub fn change(&mut self, rows: &[(Pair, u64)], gone: &[Pair]) -> Result<(), KernelError> {
        let key = |(node, identity): &Pair| {
            ebpf_abi::Proof { node: addr::widen(*node), identity: identity.get() }.as_bytes().to_vec()
        };
        self.0.delete(MapId::Auth, &gone.iter().map(key).collect::<Vec<_>>())?;
        self.0.update(
            MapId::Auth,
            &rows.iter().map(|(pair, end)| (key(pair), end.as_bytes().to_vec())).collect::<Vec<_>>(),
        )
    }
}
