//! Gives learners their votes. Two voters stop if either fails, so a second one is promoted only together with a third.
//!
//! Every server does this, so that it does not depend on the new host or on the command that added it.

use std::{path::PathBuf, time::Duration};

use anyhow::Result;
use etcd_client::{Client, LockOptions, Member};
use kvstore::EtcdConfig;

use super::recovery::note_store;
use super::{STORE_TIMEOUT, admits_servers, is_in_sync};

const EVERY: Duration = Duration::from_secs(1);
const LOCK: &str = "causeway-servers/v1/promotion";

/// Which of the learners that have caught up get their votes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Promotion {
    /// As many as leave an odd number of voters.
    ToOddNumber,
    /// For a learner that takes the place of a voter, which leaves next.
    All,
}

/// Also notes the ID and the members of the store, for a recovery. Never returns.
pub(crate) async fn keep_promoting(pki: PathBuf, root: EtcdConfig, mut store: Client) {
    let reach = |learner: &Member| EtcdConfig { endpoints: learner.client_urls().to_vec(), ..root.clone() };
    loop {
        let promoting = async {
            if let Err(error) = note_store(&pki, &root, &mut store).await {
                tracing::debug!(error = format!("{error:#}"), "the store is not noted");
            }
            if !admits_servers(&pki) {
                return Ok(());
            }
            promote_in_turn(&mut store, reach).await
        };
        if let Ok(Err(error)) = tokio::time::timeout(STORE_TIMEOUT, promoting).await {
            // Mostly another server was first.
            tracing::debug!(error = format!("{error:#}"), "no learner is promoted");
        }
        tokio::time::sleep(EVERY).await;
    }
}

/// Two servers that each saw other learners ready would leave an even number of voters.
async fn promote_in_turn(store: &mut Client, reach: impl Fn(&Member) -> EtcdConfig + Copy) -> Result<()> {
    if promotable(store, Promotion::ToOddNumber, reach).await?.is_empty() {
        return Ok(());
    }
    // It outlasts the caller's time limit.
    let lease = store.lease_grant(STORE_TIMEOUT.as_secs().cast_signed(), None).await?.id();
    let promoting = async {
        store.lock(LOCK, Some(LockOptions::new().with_lease(lease))).await?;
        promote_learners(store, Promotion::ToOddNumber, reach).await
    };
    let promoted = promoting.await;
    store.lease_revoke(lease).await?;
    promoted
}

/// Promotes learners that have caught up. `reach` says how to connect to one of them.
///
/// # Errors
///
/// When the store refuses.
pub async fn promote_learners(
    store: &mut Client,
    promotion: Promotion,
    reach: impl Fn(&Member) -> EtcdConfig,
) -> Result<()> {
    for learner in promotable(store, promotion, reach).await? {
        store.member_promote(learner.id()).await?;
        tracing::info!(member = learner.name(), "a member of the store has become a voter");
    }
    Ok(())
}

async fn promotable(
    store: &mut Client,
    promotion: Promotion,
    reach: impl Fn(&Member) -> EtcdConfig,
) -> Result<Vec<Member>> {
    let list = store.member_list().await?;
    let (learners, voters): (Vec<_>, Vec<_>) = list.members().iter().partition(|member| member.is_learner());
    let mut ready = Vec::new();
    if promotion.count(voters.len(), learners.len()) == 0 {
        return Ok(ready);
    }
    for learner in learners.into_iter().filter(|learner| !learner.client_urls().is_empty()) {
        if is_in_sync(&reach(learner)).await.is_ok() {
            ready.push(learner.clone());
        }
    }
    ready.truncate(promotion.count(voters.len(), ready.len()));
    Ok(ready)
}

impl Promotion {
    fn count(self, voters: usize, ready: usize) -> usize {
        if self == Self::All || (voters + ready) % 2 == 1 { ready } else { ready.saturating_sub(1) }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn voters_never_rest_at_an_even_number_that_they_did_not_have() {
        let cases = [(1, 1, 0), (1, 2, 2), (2, 0, 0), (2, 1, 1), (2, 2, 1), (3, 1, 0), (3, 2, 2)];
        for (voters, ready, promoted) in cases {
            assert_eq!(super::Promotion::ToOddNumber.count(voters, ready), promoted);
        }
    }
}
