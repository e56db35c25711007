//! Refuses `--force-new-cluster` while the cluster works. Its members would stop, with the writes that this one lacks.

use std::time::Duration;

use tokio::task::JoinSet;

use crate::{
    core::state::State,
    driver::RecoverError,
    transport::{Dialer, ask_for_leader},
};

const ASKING: Duration = Duration::from_secs(3);

pub(super) fn refuse_while_led(dialer: &Dialer, state: &State) -> Result<(), RecoverError> {
    let others = state.members.rows.iter().filter(|member| member.id != state.member);
    let urls: Vec<String> = others.flat_map(|member| member.peer_urls.clone()).collect();
    let (cluster, own) = (state.cluster, state.member);
    let ask_all = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.map(|runtime| runtime.block_on(find_led(dialer, urls, cluster, own)))
    };
    // The caller may itself run in a runtime.
    let asked = std::thread::scope(|scope| scope.spawn(ask_all).join());
    match asked.unwrap_or_else(|panic| std::panic::resume_unwind(panic)) {
        Ok(None) => Ok(()),
        Ok(Some(url)) => Err(RecoverError::StillLed { url }),
        Err(error) => Err(RecoverError::Ask(error)),
    }
}

/// The URL of a member that has a leader, and still counts `own`. A removed member stops nobody.
async fn find_led(dialer: &Dialer, urls: Vec<String>, cluster: u64, own: u64) -> Option<String> {
    let mut asking = JoinSet::new();
    for url in urls {
        let dialer = dialer.clone();
        asking.spawn(async move {
            let led = tokio::time::timeout(ASKING, ask_for_leader(&dialer, &url, cluster)).await.ok()?.ok()??;
            (led.leader != own && led.members.iter().any(|member| member.id == own)).then_some(url)
        });
    }
    asking.join_all().await.into_iter().flatten().next()
}
