//! Which namespaces other clusters may see.

use std::collections::BTreeSet;
use std::{fmt, str::FromStr};

const ALL_BUT: &str = "all-but";
const ONLY: &str = "only";

/// As text it is `all-but` or `only`, and then the exceptions, separated by blanks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GlobalNamespaces {
    pub by_default: bool,
    pub exceptions: BTreeSet<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the list of global namespaces begins with neither `{ALL_BUT}` nor `{ONLY}`")]
pub struct InvalidGlobalNamespaces;

impl GlobalNamespaces {
    pub fn without_exceptions(by_default: bool) -> Self {
        Self { by_default, exceptions: BTreeSet::new() }
    }

    pub fn has(&self, namespace: &str) -> bool {
        self.by_default != self.exceptions.contains(namespace)
    }

    pub fn has_all(&self) -> bool {
        self.by_default && self.exceptions.is_empty()
    }
}

impl FromStr for GlobalNamespaces {
    type Err = InvalidGlobalNamespaces;

    fn from_str(text: &str) -> Result<Self, InvalidGlobalNamespaces> {
        let mut words = text.split_whitespace();
        let by_default = match words.next() {
            Some(ALL_BUT) => true,
            Some(ONLY) => false,
            _ => return Err(InvalidGlobalNamespaces),
        };
        Ok(Self { by_default, exceptions: words.map(str::to_owned).collect() })
    }
}

impl fmt::Display for GlobalNamespaces {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.by_default { ALL_BUT } else { ONLY })?;
        self.exceptions.iter().try_for_each(|name| write!(f, " {name}"))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn what_is_written_is_read(by_default: bool, exceptions in prop::collection::btree_set("only|[a-z-]{1,9}", 0..4)) {
            let written = GlobalNamespaces { by_default, exceptions };
            prop_assert_eq!(written.has("only"), by_default != written.exceptions.contains("only"));
            prop_assert_eq!(written.to_string().parse(), Ok(written));
        }
    }
}
