//! `causeway kvstore status`: what one member says of itself.

use std::fmt;

use anyhow::{Context, Result};
use cli_support::output::{Form, Output, print_names};
use etcd_client::Client;
use serde::{Deserialize, Serialize};

/// IDs are hexadecimal, as in all other output: not every reader of JSON keeps 64 bits of a number.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Status {
    member: String,
    cluster: String,
    version: String,
    size: i64,
    size_in_use: i64,
    pub(crate) leader: Option<String>,
    term: u64,
    index: u64,
    applied: u64,
    pub(crate) revision: i64,
    errors: Vec<String>,
}

pub(crate) async fn show(mut client: Client, output: Output) -> Result<()> {
    let answer = client.status().await.context("ask for the status")?;
    let header = answer.header().context("a status without a header")?;
    let status = Status {
        member: format!("{:x}", header.member_id()),
        cluster: format!("{:x}", header.cluster_id()),
        version: answer.version().to_owned(),
        size: answer.db_size(),
        size_in_use: answer.raft_used_db_size(),
        leader: (answer.leader() != 0).then(|| format!("{:x}", answer.leader())),
        term: answer.raft_term(),
        index: answer.raft_index(),
        applied: answer.raft_applied_index(),
        revision: header.revision(),
        errors: answer.errors().to_vec(),
    };
    match output.output {
        Form::Table => print_names(&format!("{status}\n")),
        _ => output.value(&status),
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { member, cluster, version, size, size_in_use, leader, term, index, applied, revision, errors } = self;
        let leader = leader.as_deref().unwrap_or("0");
        write!(
            f,
            "member {member} of cluster {cluster}, version {version}, size {size} bytes ({size_in_use} in use), "
        )?;
        write!(f, "leader {leader}, term {term}, index {index}, applied {applied}, revision {revision}")?;
        errors.iter().try_for_each(|error| write!(f, ", {error}"))
    }
}
