//! How a node selects backends for clients outside, and which way the replies take.

use std::str::FromStr;
use std::sync::Arc;

use crate::{Exposure, Protocol};

/// A node's options.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Balancing {
    pub algorithm: Algorithm,
    pub mode: ForwardingMode,
    /// Whether a Service's annotation overrides the option.
    pub honours_algorithm: bool,
    pub honours_mode: bool,
    pub maglev: Maglev,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Algorithm {
    #[default]
    Random,
    Maglev,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ForwardingMode {
    /// Replies return through the node that chose the backend.
    #[default]
    Snat,
    /// Direct server return.
    Dsr,
    /// DSR for TCP, SNAT for the rest.
    Hybrid,
}

/// Nodes with equal parameters and backends have equal tables.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Maglev {
    /// One of [`Self::SIZES`].
    pub size: u32,
    pub seed: Arc<str>,
}

impl Balancing {
    pub fn maglev_for(&self, exposure: &Exposure) -> Option<Maglev> {
        let algorithm = exposure.algorithm.filter(|_| self.honours_algorithm).unwrap_or(self.algorithm);
        (algorithm == Algorithm::Maglev).then(|| self.maglev.clone())
    }

    pub fn returns_directly(&self, exposure: &Exposure, proto: Protocol) -> bool {
        let mode = exposure.mode.filter(|_| self.honours_mode).unwrap_or(self.mode);
        matches!(
            (mode, proto),
            (ForwardingMode::Dsr, Protocol::Tcp | Protocol::Udp) | (ForwardingMode::Hybrid, Protocol::Tcp)
        )
    }
}

impl Maglev {
    /// The primes that Cilium offers.
    pub const SIZES: [u32; 10] = [251, 509, 1021, 2039, 4093, 8191, 16_381, 32_749, 65_521, 131_071];
}

impl Default for Maglev {
    fn default() -> Self {
        Self { size: 16_381, seed: "causeway".into() }
    }
}

impl FromStr for Algorithm {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.to_lowercase().as_str() {
            "random" | "" => Ok(Self::Random),
            "maglev" => Ok(Self::Maglev),
            _ => Err("it is random or maglev"),
        }
    }
}

impl FromStr for ForwardingMode {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.to_lowercase().as_str() {
            "snat" | "" => Ok(Self::Snat),
            "dsr" => Ok(Self::Dsr),
            "hybrid" => Ok(Self::Hybrid),
            _ => Err("it is snat, dsr or hybrid"),
        }
    }
}
