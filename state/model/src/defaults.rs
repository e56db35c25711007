//! The defaults of a release. An installation keeps those that it has, so an upgrade changes nothing that nobody asked for.

use std::{fmt, str::FromStr};

use crate::Release;

/// The release whose defaults apply.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Defaults(Release);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("this release has the defaults of {}", Defaults::ALL.map(|known| known.to_string()).join(", "))]
pub struct UnknownDefaults;

/// A way in which agents behave differently since a release. Corrections of wrong results are not among these: everybody gets them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NewDefault {
    /// Every device that faces a network is served, and node ports answer at every address.
    AllDevices,
    /// Routes choose the node's address and the sources of masquerading, and rules by source apply to translated packets.
    SourcesByRoute,
    /// To policy, the addresses of local routes are the host, also without the host firewall.
    LocalRoutesAreHost,
    /// An egress gateway that answers no ping is replaced.
    GatewayFailover,
    /// Pods reach the addresses of other nodes masqueraded, or through the tunnel.
    SymmetricWaysToNodes,
    /// `loadBalancerSourceRanges` holds for pods and nodes, too.
    SourceRangesInside,
    /// Beside kube-proxy, pods get backends for external IPs and the addresses of load balancers.
    BalancersBesideKubeProxy,
    /// XDP gives new flows their backends.
    XdpSelectsBackends,
    /// Policies are limited by the work that they cause, and by their ranges.
    LimitsForLargePolicies,
    /// An error in a policy's Secrets, TLS or listeners refuses the whole policy, not only those ports.
    StrictProxyFields,
    /// The API's maps `ct4` and `nat4` have only the flows of TCP.
    FlowMapsByProtocol,
    /// A node that publishes no abilities is not taken for one of 0.3.0.
    PublishedAbilitiesOnly,
    /// Services and Ingresses are closed wherever Cilium or ingress-nginx would close them for their annotations.
    AskedRestrictions,
    /// A namespace uses only listed fields of Envoy, and a limited part of its memory.
    EnvoyLimitsForNamespaces,
    /// A Gateway's listener for HTTPS offers HTTP/2 if it admits GRPCRoutes, and not only once it has one.
    Http2BeforeRoutes,
    /// Only one namespace has rules for a host name of the shared Ingresses, unless it admits others.
    HostOwners,
    /// With encryption, the node itself sends nothing to unknown addresses in the ranges of pods, also without strict mode.
    HostKeepsToPodRanges,
    /// A node of the own cluster is reached in the clear only if an option names that cluster.
    ClearOnlyByOption,
}

// === impl Defaults ===

impl Defaults {
    pub const V0_2: Self = Self(Release::V0_2);
    pub const V0_3: Self = Self(Release::V0_3);
    /// Those of a new installation.
    pub const NEWEST: Self = Self(Release::V0_4);
    pub const ALL: [Self; 3] = [Self::V0_2, Self::V0_3, Self::NEWEST];

    /// The file below an agent's `--lib-dir` that remembers them.
    pub const FILE: &str = "defaults-of";

    /// The file there that every release writes at its first start.
    pub const REGISTRATION_FILE: &str = "registration-id";

    /// Those of an agent that remembers none. If it has run, then as a release before 0.4.0.
    pub fn unremembered(has_run: bool) -> Self {
        if has_run { Self::V0_3 } else { Self::NEWEST }
    }

    /// The nearest ones to those of any release.
    pub fn nearest(release: Release) -> Self {
        Self::ALL.into_iter().rfind(|known| known.0 <= release).unwrap_or(Self::V0_2)
    }

    pub fn release(self) -> Release {
        self.0
    }

    pub fn have(self, default: NewDefault) -> bool {
        self.0 >= default.since()
    }
}

impl Default for Defaults {
    fn default() -> Self {
        Self::NEWEST
    }
}

impl FromStr for Defaults {
    type Err = UnknownDefaults;

    fn from_str(text: &str) -> Result<Self, UnknownDefaults> {
        text.parse().ok().map(Self).filter(|defaults| Self::ALL.contains(defaults)).ok_or(UnknownDefaults)
    }
}

impl fmt::Display for Defaults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

// === impl NewDefault ===

impl NewDefault {
    pub const ALL: [Self; 18] = [
        Self::AllDevices,
        Self::SourcesByRoute,
        Self::LocalRoutesAreHost,
        Self::GatewayFailover,
        Self::SymmetricWaysToNodes,
        Self::SourceRangesInside,
        Self::BalancersBesideKubeProxy,
        Self::XdpSelectsBackends,
        Self::LimitsForLargePolicies,
        Self::StrictProxyFields,
        Self::FlowMapsByProtocol,
        Self::PublishedAbilitiesOnly,
        Self::AskedRestrictions,
        Self::EnvoyLimitsForNamespaces,
        Self::Http2BeforeRoutes,
        Self::HostOwners,
        Self::HostKeepsToPodRanges,
        Self::ClearOnlyByOption,
    ];

    pub fn since(self) -> Release {
        match self {
            Self::AllDevices
            | Self::SourcesByRoute
            | Self::LocalRoutesAreHost
            | Self::GatewayFailover
            | Self::SymmetricWaysToNodes
            | Self::SourceRangesInside
            | Self::BalancersBesideKubeProxy
            | Self::XdpSelectsBackends
            | Self::LimitsForLargePolicies
            | Self::StrictProxyFields
            | Self::FlowMapsByProtocol => Release::V0_3,
            Self::PublishedAbilitiesOnly
            | Self::AskedRestrictions
            | Self::EnvoyLimitsForNamespaces
            | Self::Http2BeforeRoutes
            | Self::HostOwners
            | Self::HostKeepsToPodRanges
            | Self::ClearOnlyByOption => Release::V0_4,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_option_names_known_defaults_and_a_memory_may_name_any() {
        assert_eq!("0.3.0".parse(), Ok(Defaults::V0_3));
        let refused = "0.9.0".parse::<Defaults>().unwrap_err();
        assert_eq!(refused.to_string(), "this release has the defaults of 0.2.0, 0.3.0, 0.4.0");
        let nearest = |text: &str| Defaults::nearest(text.parse().unwrap());
        assert_eq!(["0.1.0", "0.3.7", "0.9.0"].map(nearest), Defaults::ALL);
    }
}
