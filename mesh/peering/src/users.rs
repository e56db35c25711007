//! The file of users for the API server: the clusters that may read this one. Functions on text only.

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use model::ClusterName;
use serde::{Deserialize, Serialize};

const PREFIX: &str = "remote-";

/// The file of users. The API server ignores `revoked`.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Users {
    #[serde(default)]
    users: Vec<User>,
    /// Revoked users. Their certificates are still valid, so the names must not be used again.
    #[serde(default)]
    revoked: Vec<String>,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct User {
    name: String,
    role: String,
}

// === impl Users ===

impl Users {
    /// Parses the file.
    pub fn parse(text: &str) -> Result<Self> {
        // A file with nothing but comments has no users.
        if text.lines().all(|line| line.trim().is_empty() || line.trim_start().starts_with('#')) {
            return Ok(Self::default());
        }
        Ok(runtime::yaml::from_str(text)?)
    }

    /// The file.
    pub fn text(&self) -> Result<String> {
        let head = "# Who may read this cluster; the API server looks every two seconds.\n\
                    # `causeway clustermesh` adds users; `disconnect` moves them to those that stay out.\n";
        Ok(format!("{head}{}", runtime::yaml::to_string(self)?))
    }

    /// The names of the users that may read.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.users.iter().map(|user| user.name.as_str())
    }

    /// The clusters that may read.
    pub fn clusters(&self) -> BTreeSet<ClusterName> {
        let cluster = |user: &str| user.strip_prefix(PREFIX)?.split('.').next()?.parse().ok();
        self.names().filter_map(cluster).collect()
    }

    /// The user of a cluster, if it has one.
    pub fn of(&self, cluster: &ClusterName) -> Option<&str> {
        self.names().find(|name| is_of(name, cluster))
    }

    /// The user of a cluster. Adds one if there is none.
    pub fn admit(&mut self, cluster: &ClusterName) -> String {
        if let Some(user) = self.of(cluster) {
            return user.to_owned();
        }
        let nth = self.revoked.iter().filter(|name| is_of(name, cluster)).count();
        let name = if nth == 0 { first(cluster) } else { format!("{}.{}", first(cluster), nth + 1) };
        self.users.push(User { name: name.clone(), role: "remote".to_owned() });
        name
    }

    /// The names that stay out.
    pub(crate) fn revoked(&self) -> impl Iterator<Item = &str> {
        self.revoked.iter().map(String::as_str)
    }

    /// Takes a revocation that this file has missed. A later user of the same cluster stays.
    pub(crate) fn keep_out(&mut self, name: &str) {
        self.users.retain(|user| user.name != name);
        if self.revoked().all(|known| known != name) {
            self.revoked.push(name.to_owned());
        }
    }

    /// Revokes every access.
    pub fn revoke_all(&mut self) {
        self.revoked.extend(self.users.drain(..).map(|user| user.name));
    }

    /// Revokes the access of a cluster.
    ///
    /// # Errors
    ///
    /// If the cluster has no access.
    pub fn revoke(&mut self, cluster: &ClusterName) -> Result<()> {
        let (gone, stay): (Vec<User>, _) = self.users.drain(..).partition(|user| is_of(&user.name, cluster));
        self.users = stay;
        if gone.is_empty() {
            let others: Vec<&str> = self.users.iter().map(|user| user.name.as_str()).collect();
            bail!("cluster {cluster} has no access; users are: {}", others.join(", "));
        }
        self.revoked.extend(gone.into_iter().map(|user| user.name));
        Ok(())
    }
}

/// The first user name of a cluster. After a revocation the name ends in `.2`, which no cluster name can contain.
fn first(cluster: &ClusterName) -> String {
    format!("{PREFIX}{cluster}")
}

fn is_of(user: &str, cluster: &ClusterName) -> bool {
    let rest = user.strip_prefix(&first(cluster));
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(name: &str) -> ClusterName {
        name.parse().unwrap()
    }

    /// A revoked certificate must stay invalid when the cluster gets access again.
    #[test]
    fn a_revoked_user_stays_out_when_its_cluster_comes_back() {
        let mut users = Users::parse("# nobody yet\n").unwrap();
        assert_eq!(users.admit(&cluster("beta")), "remote-beta");
        assert_eq!(users.admit(&cluster("beta")), "remote-beta", "a second certificate for the same user");
        assert_eq!(users.admit(&cluster("beta-2")), "remote-beta-2");
        users.revoke(&cluster("beta")).unwrap();
        let mut users = Users::parse(&users.text().unwrap()).unwrap();
        assert_eq!(users.admit(&cluster("beta")), "remote-beta.2");
        users.revoke(&cluster("beta")).unwrap();
        assert_eq!(users.admit(&cluster("beta")), "remote-beta.3");
        assert_eq!(users.clusters(), [cluster("beta"), cluster("beta-2")].into());
    }

    #[test]
    fn who_has_no_access_cannot_lose_it() {
        let mut users = Users::parse("users: [{name: remote-west, role: remote}]").unwrap();
        let error = users.revoke(&cluster("beta")).unwrap_err().to_string();
        assert_eq!(error, "cluster beta has no access; users are: remote-west");
        assert!(Users::parse("users: 7").is_err());
    }
}
