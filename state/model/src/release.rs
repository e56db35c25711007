//! Releases of Causeway, and what a node tells others about its own.

use std::{fmt, str::FromStr};

use crate::{Defaults, Node};

/// Begins each line of a file of options that `causeway prepare-downgrade` has turned off.
pub const OFF_FOR_DOWNGRADE: &str = "#before-downgrade# ";

const RELEASE: &str = "causeway/release";
const DEFAULTS: &str = "causeway/defaults-of";
const ABILITIES: &str = "causeway/abilities";

/// A version such as `0.4.0`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Release {
    major: u16,
    minor: u16,
    patch: u16,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("a release is three numbers, such as {}", Release::CURRENT)]
pub struct InvalidRelease;

/// Something that other nodes may rely on only if a node says that it has it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ability {
    /// It reads the objects of `causeway apply`.
    AppliedObjects,
    /// It serves node ports and host ports to packets from the tunnel.
    PortsThroughTunnel,
}

// === impl Release ===

impl Release {
    pub const V0_2: Self = Self::first_of(0, 2);
    pub const V0_3: Self = Self::first_of(0, 3);
    pub const V0_4: Self = Self::first_of(0, 4);
    pub const CURRENT: Self = Self::V0_4;

    const fn first_of(major: u16, minor: u16) -> Self {
        Self { major, minor, patch: 0 }
    }
}

impl FromStr for Release {
    type Err = InvalidRelease;

    fn from_str(text: &str) -> Result<Self, InvalidRelease> {
        let number = |part: &str| part.parse().ok().filter(|_| !part.starts_with('+'));
        let mut numbers = text.strip_prefix('v').unwrap_or(text).split('.').map(number);
        match [numbers.next(), numbers.next(), numbers.next(), numbers.next()] {
            [Some(Some(major)), Some(Some(minor)), Some(Some(patch)), None] => Ok(Self { major, minor, patch }),
            _ => Err(InvalidRelease),
        }
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.major, self.minor, self.patch)
    }
}

// === impl Ability ===

impl Ability {
    pub const ALL: [Self; 2] = [Self::AppliedObjects, Self::PortsThroughTunnel];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::AppliedObjects => "applied-objects",
            Self::PortsThroughTunnel => "ports-through-tunnel",
        }
    }
}

// === impl Node ===

impl Node {
    /// Notes in the record that the node runs this program.
    pub fn publish_release(&mut self, defaults: Defaults) {
        self.annotations.insert(RELEASE.to_owned(), Release::CURRENT.to_string());
        self.annotations.insert(DEFAULTS.to_owned(), defaults.to_string());
        self.annotations.insert(ABILITIES.to_owned(), Ability::ALL.map(Ability::as_str).join(","));
    }

    /// `None` for Cilium's nodes, and for those of 0.3.0 and before.
    pub fn release(&self) -> Option<Release> {
        self.annotations.get(RELEASE)?.parse().ok()
    }

    /// The release whose defaults the node has; `None` as above.
    pub fn defaults_of(&self) -> Option<Release> {
        self.annotations.get(DEFAULTS)?.parse().ok()
    }

    /// The abilities that the node has published, without those that this release does not know.
    pub fn abilities(&self) -> impl Iterator<Item = Ability> + '_ {
        let names = self.annotations.get(ABILITIES).map_or("", String::as_str);
        Ability::ALL.into_iter().filter(|ability| names.split(',').any(|name| name == ability.as_str()))
    }

    pub fn has(&self, ability: Ability) -> bool {
        self.abilities().any(|published| published == ability)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::ClusterId;

    #[test]
    fn the_current_release_is_that_of_the_workspace() {
        assert_eq!(Release::CURRENT.to_string(), env!("CARGO_PKG_VERSION"));
    }

    #[test]
    fn releases_are_compared_by_their_numbers() {
        let release = |text: &str| text.parse::<Release>();
        assert!(release("0.10.0").unwrap() > release("v0.9.12").unwrap());
        for wrong in ["", "0.4", "0.4.0.1", "0.4.x", "0.+4.0", " 0.4.0", "0.4.99999"] {
            assert_eq!(release(wrong), Err(InvalidRelease), "{wrong}");
        }
    }

    #[test]
    fn a_node_has_only_the_abilities_that_it_names() {
        let mut node = Node::new("a".parse().unwrap(), "east".parse().unwrap(), ClusterId::NONE);
        assert_eq!((node.release(), node.abilities().count()), (None, 0));
        node.publish_release("0.2.0".parse().unwrap());
        assert_eq!((node.release(), node.defaults_of()), (Some(Release::CURRENT), Some(Release::V0_2)));
        assert!(node.abilities().eq(Ability::ALL));
        node.annotations.insert(ABILITIES.to_owned(), "of-a-later-release,applied-objects".to_owned());
        assert!(node.abilities().eq([Ability::AppliedObjects]));
    }

    proptest! {
        #[test]
        fn what_is_read_is_written_back(text in "v?[0-9+.]{0,9}|[0-9]{1,3}\\.[0-9]{1,3}\\.[0-9]{1,3}") {
            if let Ok(release) = text.parse::<Release>() {
                prop_assert_eq!(release.to_string().parse(), Ok(release));
            }
        }
    }
}
