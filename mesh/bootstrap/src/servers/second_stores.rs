//! Stops stores that should not run: one that a recovery has replaced, and a member's copy from before it had others.
//!
//! Members tell each other at their peer ports, but a store that has never admitted servers has none, and a firewall may have been
//! opened for it only later. Every server reaches the port for clients, as root.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use kvstore::{EtcdConfig, Statement, Witness};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::recovery::{note_former_peers, only_at, removed_peers};
use super::{ASKING, former_hosts};
use crate::first_host::host_of;

const EVERY: Duration = Duration::from_secs(2);

/// Of the former hosts, so many are called in each round.
const FORMER_HOSTS_AT_ONCE: usize = 64;

/// Gives the statement of this server's member to the machines that it names, to those of removed members and to former hosts, and theirs to it. Never returns.
pub(crate) async fn keep_stopping_second_stores(pki: PathBuf, root: EtcdConfig) {
    let own = EtcdConfig { auto_sync_interval: None, members_file: None, ..root };
    loop {
        if let Err(error) = carry_statements(&pki, &own).await {
            tracing::debug!(error = format!("{error:#}"), "this server's member gives no statement");
        }
        tokio::time::sleep(EVERY).await;
    }
}

async fn carry_statements(pki: &Path, own: &EtcdConfig) -> Result<()> {
    let mut witness = Witness::connect(own)?;
    let mut waiting = Vec::new();
    loop {
        if waiting.is_empty() {
            waiting = former_hosts::read(pki)?.iter().map(ToString::to_string).collect();
        }
        let former = waiting.split_off(waiting.len().saturating_sub(FORMER_HOSTS_AT_ONCE));
        let statement = timeout(ASKING, witness.exchange(Statement::default())).await??;
        let removed = removed_peers(pki)?;
        let members = statement.peer_urls.iter().chain(&removed).map(|url| host_of(url));
        let hosts: BTreeSet<&str> = members.chain(former.iter().map(String::as_str)).collect();
        let mut telling = JoinSet::new();
        for host in hosts {
            let (mut other, statement) = (Witness::connect(&only_at(own, host))?, statement.clone());
            telling.spawn(timeout(ASKING, async move { other.exchange(statement).await }));
        }
        while let Some(told) = telling.join_next().await {
            // Mostly nothing runs there.
            if let Ok(Ok(answer)) = told? {
                if answer.is_last() && !answer.peer_urls.is_empty() {
                    note_former_peers(pki, &answer.peer_urls)?;
                }
                timeout(ASKING, witness.exchange(answer)).await??;
            }
        }
        tokio::time::sleep(EVERY).await;
    }
}
