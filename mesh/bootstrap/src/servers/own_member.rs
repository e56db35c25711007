//! Which member of the store is this server's.
//!
//! The host's name does not tell: a member that is recovered on another machine keeps its name, and a new machine may have the name of
//! the one that it replaces.

use std::path::PathBuf;

use anyhow::{Context, Result};
use etcd_client::Member;
use model::NodeName;

use crate::{Layout, files};

/// What `store.yaml` says of the member.
#[derive(Debug, Clone, Default)]
pub(crate) struct OwnMember {
    /// A store has none until it admits servers.
    pub(crate) name: Option<NodeName>,
    pub(super) data_dir: Option<PathBuf>,
    urls: Vec<String>,
}

impl OwnMember {
    pub(crate) fn read(layout: &Layout) -> Result<Self> {
        let options = files::read(&layout.store())?.unwrap_or_default();
        Self::parse(&options).with_context(|| format!("understand {}", layout.store().display()))
    }

    fn parse(options: &str) -> Result<Self> {
        #[derive(serde::Deserialize, Default)]
        #[serde(rename_all = "kebab-case", default)]
        struct Options {
            name: String,
            data_dir: Option<PathBuf>,
            advertise_client_urls: String,
            initial_advertise_peer_urls: String,
        }
        let options: Options = runtime::yaml::from_str::<Option<_>>(options)?.unwrap_or_default();
        let urls = [options.advertise_client_urls, options.initial_advertise_peer_urls];
        Ok(Self {
            name: options.name.parse().ok().filter(|_| options.name != "default"),
            data_dir: options.data_dir,
            urls: urls.iter().flat_map(|list| list.split(',')).map(|url| url.trim().to_owned()).collect(),
        })
    }

    /// Another server may have got this one's former address. A member that has never started has no name.
    pub(crate) fn is(&self, member: &Member) -> bool {
        let is_other = !["", "default"].contains(&member.name())
            && self.name.as_ref().is_some_and(|name| name.as_str() != member.name());
        !is_other && member.peer_urls().iter().chain(member.client_urls()).any(|url| self.urls.contains(url))
    }
}

/// The name of this server's member. A store has none until it admits servers.
///
/// # Errors
///
/// When `store.yaml` cannot be read.
pub fn member_name(layout: &Layout) -> Result<Option<NodeName>> {
    OwnMember::read(layout).map(|own| own.name)
}

/// Names the member in `store.yaml`. The last line is ended too, however an editor has saved it, since options are appended.
pub(super) fn with_name(options: &str, name: &NodeName) -> String {
    let named = format!("name: \"{name}\"");
    options.lines().flat_map(|line| [if line.starts_with("name:") { &named } else { line }, "\n"]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edited_file_gets_the_name_and_can_be_appended_to() {
        let a1 = "a1".parse().unwrap();
        for saved in ["name: default\nbackup-dir: /b\n", "name: default \r\nbackup-dir: /b", "name: b1\nbackup-dir: /b"]
        {
            let named = with_name(saved, &a1);
            assert_eq!(named, "name: \"a1\"\nbackup-dir: /b\n");
            assert_eq!(OwnMember::parse(&named).unwrap().name.as_ref(), Some(&a1));
        }
        assert_eq!(OwnMember::parse("name: default").unwrap().name, None);
    }
}
