//! Why nothing can be encrypted for a node.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// The only one with which an option can allow packets in the clear.
    DoesNotEncrypt,
    UsesIpsec,
    UsesWireguard,
    DamagedKey,
    DuplicateKey,
    KeyIdOutOfRange,
    NoBootId,
    NoAddress,
}

impl Obstacle {
    pub(crate) fn text(self) -> &'static str {
        match self {
            Self::DoesNotEncrypt => "it does not encrypt",
            Self::UsesIpsec => "it uses IPsec",
            Self::UsesWireguard => "it uses WireGuard",
            Self::DamagedKey => "its WireGuard key is not 32 bytes in base64",
            Self::DuplicateKey => "another node has the same WireGuard key",
            Self::KeyIdOutOfRange => "the id of its key is not from 1 to 15",
            Self::NoBootId => "it has no boot ID",
            Self::NoAddress => "it has no internal address of our family",
        }
    }

    pub(crate) fn advice(self) -> &'static str {
        match self {
            Self::DoesNotEncrypt => {
                "turn the same encryption on there, or name its cluster in --encryption-clear-clusters"
            }
            Self::UsesIpsec | Self::UsesWireguard => "give all nodes the same encryption",
            Self::DuplicateKey => {
                "if it is a clone, remove wireguard-keys.json from its --lib-dir and restart its agent"
            }
            Self::DamagedKey | Self::KeyIdOutOfRange | Self::NoBootId => {
                "restart its agent, which writes its record again"
            }
            Self::NoAddress => "give it one",
        }
    }
}
