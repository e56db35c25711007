//! Which addresses of Services are announced to the local network, by which nodes and at which devices.

use regex::{Regex, RegexBuilder};

use crate::Selector;

/// A CiliumL2AnnouncementPolicy.
#[derive(Debug, Clone, PartialEq)]
pub struct AnnouncementPolicy {
    pub nodes: Selector,
    pub services: Selector,
    /// All devices if it is empty.
    pub interfaces: Vec<DevicePattern>,
    pub external_ips: bool,
    pub load_balancer_ips: bool,
}

/// A regular expression that is searched in the name of a device.
#[derive(Debug, Clone)]
pub struct DevicePattern(Regex);

impl AnnouncementPolicy {
    /// The `loadBalancerClass` that asks for announcements. Services without a class get them too.
    pub const CLASS: &'static str = "io.cilium/l2-announcer";

    pub fn covers_device(&self, name: &str) -> bool {
        self.interfaces.is_empty() || self.interfaces.iter().any(|pattern| pattern.0.is_match(name))
    }
}

impl DevicePattern {
    /// `None` if the expression is invalid, or far larger than a name of 15 letters needs.
    pub fn new(text: &str) -> Option<Self> {
        RegexBuilder::new(text).size_limit(1 << 20).build().ok().map(Self)
    }
}

impl PartialEq for DevicePattern {
    fn eq(&self, other: &Self) -> bool {
        self.0.as_str() == other.0.as_str()
    }
}
