//! The maps by which the programs drop what would pass in the clear.

use crate::{
    Error, MapId, addr,
    kernel::{Kernel, KernelError, Pinned},
    load::set_cell,
    pins, plan,
};
use ebpf_abi::{Addr6, ConfigCell, Counter, Listed, LpmKey, Mark, Plain, Reason, maps, metric_index};
use model::Prefix;
use std::{
    collections::BTreeMap,
    net::IpAddr,
    path::{Path, PathBuf},
};

pub use ebpf_abi::{EncryptedList, EncryptionPeer, Protected, WIREGUARD_PORTS};

/// The mark of WireGuard's own packets, and its mask.
pub const ENCRYPTED_MARK: (u32, u32) = (Mark::ENCRYPTED.0, 0x0f00);
/// The mark of decrypted packets.
pub const DECRYPTED_MARK: u32 = Mark::DECRYPTED.0;
/// The mark of packets that IPsec must not encrypt.
pub const PAST_IPSEC_MARK: u32 = Mark::PAST_IPSEC.0;

/// Addresses that are reached only as those of a known node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct EncryptedRange {
    pub list: EncryptedList,
    pub range: Prefix,
}

/// Why a range is closed. Only the next agent reads it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum RangeOrigin {
    /// Release 0.3.0 did not say.
    Unknown = 0,
    /// It is or was of a node.
    Node = 1,
    /// The agent's options, or its own addresses.
    Configuration = 2,
}

/// The pinned maps.
pub struct Maps {
    root: PathBuf,
    kernel: Pinned,
}

/// The mark that the programs give the ESP packets of a peer.
#[must_use]
pub fn ipsec_mark(number: u16) -> u32 {
    Mark::of_ipsec_peer(number).0
}

impl Maps {
    #[must_use]
    pub fn new(bpf_root: &Path) -> Self {
        Self { root: bpf_root.to_owned(), kernel: Pinned::new(bpf_root) }
    }

    /// Whether the node has run without encryption, and has not yet been told about all its peers.
    ///
    /// # Errors
    /// The kernel's refusal, as below.
    pub fn is_beginning(&mut self) -> Result<bool, KernelError> {
        let cell = self.kernel.lookup(MapId::Config, (ConfigCell::BeginsEncryption as u32).as_bytes())?;
        Ok(cell.and_then(|cell| u64::from_bytes(&cell)) == Some(1))
    }

    /// From now on, nothing is exchanged in the clear with a node that has no row.
    ///
    /// # Errors
    /// As above.
    pub fn end_beginning(&mut self) -> Result<(), Error> {
        set_cell(&self.root, ConfigCell::BeginsEncryption, 0)
    }

    /// # Errors
    /// As above.
    pub fn set_wireguard_devices(&mut self, [first, second]: [u32; 2]) -> Result<(), Error> {
        set_cell(&self.root, ConfigCell::WireguardDevices, u64::from(second) << 32 | u64::from(first))
    }

    /// Says whether the node itself reaches only known nodes in the ranges of pods.
    ///
    /// # Errors
    /// As above.
    pub fn keep_host_to_ranges(&mut self, keeps: bool) -> Result<(), Error> {
        set_cell(&self.root, ConfigCell::HostKeepsToRanges, keeps.into())
    }

    /// Lets the node use these TCP ports in the clear, beside [`crate::Config::clear_ports`]. The first eight count.
    ///
    /// # Errors
    /// As above.
    pub fn set_store_ports(&mut self, ports: &[u16]) -> Result<(), Error> {
        let mut fours = ports.chunks(4);
        for cell in [ConfigCell::StorePorts, ConfigCell::MoreStorePorts] {
            let four = fours.next().unwrap_or_default();
            set_cell(&self.root, cell, four.iter().fold(0, |packed, port| packed << 16 | u64::from(port.to_be())))?;
        }
        Ok(())
    }

    /// # Errors
    /// As above.
    pub fn peers(&mut self) -> Result<BTreeMap<IpAddr, EncryptionPeer>, KernelError> {
        let read = |(key, value): (Vec<u8>, Vec<u8>)| {
            Some((addr::ip6(Addr6::from_bytes(&key)?).to_canonical(), EncryptionPeer::from_bytes(&value)?))
        };
        Ok(self.kernel.dump(MapId::EncryptionPeers)?.into_iter().filter_map(read).collect())
    }

    /// # Errors
    /// As above.
    pub fn change_peers(&mut self, rows: &[(IpAddr, EncryptionPeer)], gone: &[IpAddr]) -> Result<(), KernelError> {
        let key = |ip: &IpAddr| addr::widen(*ip).as_bytes().to_vec();
        let rows: Vec<_> = rows.iter().map(|(ip, peer)| (key(ip), peer.as_bytes().to_vec())).collect();
        self.kernel.delete(MapId::EncryptionPeers, &gone.iter().map(key).collect::<Vec<_>>())?;
        self.kernel.update(MapId::EncryptionPeers, &rows)
    }

    /// How many packets the programs have dropped for being clear.
    ///
    /// # Errors
    /// As above.
    pub fn dropped(&mut self) -> Result<u64, KernelError> {
        let mut total = 0;
        for direction in 0..4 {
            let cells =
                self.kernel.per_cpu(MapId::Metrics, metric_index(Reason::UNENCRYPTED.0, direction).as_bytes())?;
            total +=
                cells.iter().filter_map(|cell| Counter::from_bytes(cell)).map(|counter| counter.packets).sum::<u64>();
        }
        Ok(total)
    }

    /// The ranges in which pods reach only known nodes.
    ///
    /// # Errors
    /// As above.
    pub fn ranges(&mut self) -> Result<BTreeMap<EncryptedRange, RangeOrigin>, KernelError> {
        let read = |(key, value): &(Vec<u8>, Vec<u8>)| {
            let number = LpmKey::<Listed>::from_bytes(key)?.addr.rev_nat;
            let lists = [
                EncryptedList::Pods,
                EncryptedList::Nodes,
                EncryptedList::Unpublished,
                EncryptedList::ClearDestinations,
            ];
            let list = lists.into_iter().find(|list| *list as u16 == number)?;
            let origins = [RangeOrigin::Node, RangeOrigin::Configuration];
            let origin = origins.into_iter().find(|origin| value.first() == Some(&(*origin as u8)));
            Some((EncryptedRange { list, range: addr::range_of(key)? }, origin.unwrap_or(RangeOrigin::Unknown)))
        };
        Ok(self.kernel.dump(MapId::EncryptedRanges)?.iter().filter_map(read).collect())
    }

    /// # Errors
    /// As above.
    pub fn change_ranges(
        &mut self,
        new: &[(EncryptedRange, RangeOrigin)],
        gone: &[EncryptedRange],
    ) -> Result<(), KernelError> {
        let key = |row: &EncryptedRange| addr::range_key(row.list as u16, row.range);
        let rows: Vec<_> = new.iter().map(|(row, origin)| (key(row), vec![*origin as u8, 0, 0, 0])).collect();
        self.kernel.update(MapId::EncryptedRanges, &rows)?;
        self.kernel.delete(MapId::EncryptedRanges, &gone.iter().map(key).collect::<Vec<_>>())
    }
}

/// Whether the pins are those of a version without encryption.
pub(crate) fn is_unknown_to(root: &Path) -> bool {
    pins::map(root, &maps::CONFIG).exists() && !pins::map(root, &maps::ENCRYPTION_PEERS).exists()
}

/// Notes that the node runs without encryption.
pub(crate) fn reset(root: &Path) -> Result<(), Error> {
    set_cell(root, ConfigCell::BeginsEncryption, 1)?;
    for map in [MapId::EncryptionPeers, MapId::EncryptedRanges] {
        plan::replace(&mut Pinned::new(root), map, &plan::Rows::new())?;
    }
    Ok(())
}
