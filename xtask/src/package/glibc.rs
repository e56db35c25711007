//! Which C library a binary needs, read from its dynamic section.

use std::fmt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use crate::repo;

/// A version of glibc.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Version(pub(super) u32, pub(super) u32);

/// The newest version of glibc's symbols that a binary uses, and whether it also needs GCC's library.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Needs {
    pub(super) version: Version,
    pub(super) libgcc: bool,
}

// === impl Version ===

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.0, self.1)
    }
}

// === impl Needs ===

impl Needs {
    pub(super) fn of(binary: &Path) -> Result<Self> {
        let printed = repo::output(Command::new("readelf").args(["--version-info", "--wide"]).arg(binary))?;
        Self::read(&printed).with_context(|| format!("{} names no version of glibc", binary.display()))
    }

    /// Reads readelf's table of needed versions. An example of a line:
    /// `0x0040:   Name: GLIBC_2.30  Flags: none  Version: 16`.
    fn read(printed: &str) -> Option<Self> {
        let names = printed.split("Name: GLIBC_").skip(1);
        let number = |name: &str| {
            let mut parts = name.split_whitespace().next()?.split('.').map(str::parse);
            Some(Version(parts.next()?.ok()?, parts.next()?.ok()?))
        };
        let version = names.filter_map(number).max()?;
        Some(Self { version, libgcc: printed.contains("File: libgcc_s.so.1") })
    }

    /// The dependencies, in the format of dpkg.
    pub(super) fn packages(self) -> String {
        let libgcc = if self.libgcc { ", libgcc-s1" } else { "" };
        format!("libc6 (>= {}){libgcc}", self.version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Compared as text, 2.4 would be newer than 2.31. Version 2.2.5 has three numbers.
    #[test]
    fn the_newest_symbol_decides() {
        let printed = "
  000000: Version: 1  File: libgcc_s.so.1  Cnt: 1
  0x0010:   Name: GCC_3.0  Flags: none  Version: 9
  0x0020: Version: 1  File: libc.so.6  Cnt: 3
  0x0030:   Name: GLIBC_2.4  Flags: none  Version: 8
  0x0040:   Name: GLIBC_2.31  Flags: none  Version: 7
  0x0050:   Name: GLIBC_2.2.5  Flags: none  Version: 6";
        let needs = Needs::read(printed).unwrap();
        assert_eq!(needs, Needs { version: Version(2, 31), libgcc: true });
        assert_eq!(needs.packages(), "libc6 (>= 2.31), libgcc-s1");
        assert_eq!(Needs::read("No version information found in this file."), None);
    }
}
