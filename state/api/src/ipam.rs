//! `/ipam`: allocation of pod addresses.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::{AddressPair, Addressing};

/// `POST`: the allocated addresses, and their gateway.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct IpamResponse {
    /// The pod's addresses.
    pub address: AddressPair,
    /// The node's own addresses in the pod network.
    pub host_addressing: Addressing,
}

/// `GET`: the addresses in use, and whether more are available.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub struct IpamUse {
    /// All addresses in use.
    pub reservations: Vec<IpamReservation>,
    /// Why no more addresses are available: a sentence.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exhausted: Option<String>,
}

/// An address in use.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IpamReservation {
    /// The address.
    pub ip: IpAddr,
    /// The owner; for pods `NAMESPACE/NAME:CONTAINER:INTERFACE`.
    pub owner: String,
}
