//! Asks members at their peer ports how they see their cluster. Whoever asks need not be a running member.

use std::{io, time::Duration};

use tokio::task::JoinSet;

use super::{
    Dialer,
    frames::{Hello, Purpose, Welcome},
};
use crate::{LogEnd, config::PeerTls, core::members::Member};

const ASKING: Duration = Duration::from_secs(3);

/// How a member sees its cluster.
pub struct View {
    pub cluster: u64,
    /// 0 for none.
    pub leader: u64,
    /// What it has applied. 0 from 0.3.0.
    pub revision: i64,
    /// It may not have applied that entry. `None` from 0.3.0.
    pub log_end: Option<LogEnd>,
    pub(crate) members: Vec<Member>,
}

impl View {
    pub fn voters(&self) -> usize {
        self.members.iter().filter(|member| !member.is_learner).count()
    }

    pub fn has_member(&self, name: &str) -> bool {
        self.members.iter().any(|member| member.name == name)
    }
}

/// Asks at all URLs at once, and returns each with its answer. A failed TLS handshake is an error of the kind `InvalidData`.
///
/// # Errors
/// When the certificates cannot be used.
pub async fn ask_at_peer_ports(tls: &PeerTls, urls: Vec<String>) -> io::Result<Vec<(String, io::Result<View>)>> {
    Ok(ask_for_views(&Dialer::new(Some(tls))?, urls).await)
}

pub(crate) async fn ask_for_views(dialer: &Dialer, urls: Vec<String>) -> Vec<(String, io::Result<View>)> {
    let mut asking = JoinSet::new();
    for url in urls {
        let dialer = dialer.clone();
        asking.spawn(async move {
            let view = tokio::time::timeout(ASKING, ask_for_view(&dialer, &url)).await;
            (url, view.unwrap_or_else(|late| Err(late.into())))
        });
    }
    asking.join_all().await
}

/// The cluster's ID and members, as the member at this URL knows them.
pub(crate) async fn ask_for_members(dialer: &Dialer, url: &str) -> io::Result<(u64, Vec<Member>)> {
    ask_for_view(dialer, url).await.map(|view| (view.cluster, view.members))
}

async fn ask_for_view(dialer: &Dialer, url: &str) -> io::Result<View> {
    let (_, Welcome { cluster, leader, revision, members, last_term, last_index, .. }) =
        dialer.connect(url, &Hello::new(Purpose::Members)).await?;
    let log_end = (last_index > 0).then_some(LogEnd { term: last_term, index: last_index });
    Ok(View { cluster, leader, revision, log_end, members })
}
