//! Gives learners their votes. Two voters stop if either fails, so a second one is promoted only together with a third.
//!
//! Every server does this, so that it does not depend on the new host or on the command that added it.

use std::{path::PathBuf, time::Duration};

use anyhow::Result;
use etcd_client::{Client, Member};
use kvstore::EtcdConfig;

use super::{MEMBERS_CA, STORE_TIMEOUT, is_in_sync};

const EVERY: Duration = Duration::from_secs(1);

/// Never returns.
pub(crate) async fn keep_promoting(pki: PathBuf, root: EtcdConfig, mut store: Client) {
    let reach = |learner: &Member| EtcdConfig { endpoints: learner.client_urls().to_vec(), ..root.clone() };
    loop {
        tokio::time::sleep(EVERY).await;
        if pki.join(MEMBERS_CA).with_extension("crt").exists()
            && let Ok(Err(error)) = tokio::time::timeout(STORE_TIMEOUT, promote_learners(&mut store, reach)).await
        {
            // Mostly another server was first.
            tracing::debug!(error = format!("{error:#}"), "no learner is promoted");
        }
    }
}

/// Promotes learners that have caught up. `reach` says how to connect to one of them.
///
/// # Errors
///
/// When the store refuses.
pub async fn promote_learners(store: &mut Client, reach: impl Fn(&Member) -> EtcdConfig) -> Result<()> {
    let list = store.member_list().await?;
    let (learners, voters): (Vec<_>, Vec<_>) = list.members().iter().partition(|member| member.is_learner());
    if to_promote(voters.len(), learners.len()) == 0 {
        return Ok(());
    }
    let mut ready = Vec::new();
    for learner in learners.into_iter().filter(|learner| !learner.client_urls().is_empty()) {
        ready.extend(is_in_sync(&reach(learner)).await.is_ok().then_some(learner));
    }
    for learner in &ready[..to_promote(voters.len(), ready.len())] {
        store.member_promote(learner.id()).await?;
        tracing::info!(member = learner.name(), "a member of the store has become a voter");
    }
    Ok(())
}

/// As many as leave an odd number of voters.
fn to_promote(voters: usize, ready: usize) -> usize {
    if (voters + ready) % 2 == 1 { ready } else { ready.saturating_sub(1) }
}

#[cfg(test)]
mod tests {
    #[test]
    fn voters_never_rest_at_an_even_number_that_they_did_not_have() {
        let cases = [(1, 1, 0), (1, 2, 2), (2, 0, 0), (2, 1, 1), (2, 2, 1), (3, 1, 0), (3, 2, 2)];
        cases.into_iter().for_each(|(voters, ready, promoted)| assert_eq!(super::to_promote(voters, ready), promoted));
    }
}
