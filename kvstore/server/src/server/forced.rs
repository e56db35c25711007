//! Refuses `--force-new-cluster` while the cluster works. Its members would stop, with the writes that this one lacks.

use std::time::Duration;

use tokio::task::JoinSet;

use crate::{
    core::{members::Member, state::State},
    driver::RecoverError,
    transport::{Dialer, View, ask_for_view},
};

const ASKING: Duration = Duration::from_secs(3);

pub(super) fn refuse_while_working(dialer: &Dialer, state: &State) -> Result<(), RecoverError> {
    let own = state.member;
    let others: Vec<Member> = state.members.rows.iter().filter(|member| member.id != own).cloned().collect();
    let ask = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.map(|runtime| runtime.block_on(ask_all(dialer, others)))
    };
    // The caller may itself run in a runtime.
    let asked = std::thread::scope(|scope| scope.spawn(ask).join());
    let mut views = asked.unwrap_or_else(|panic| std::panic::resume_unwind(panic)).map_err(RecoverError::Ask)?;
    // A removed member stops nobody.
    views.retain(|(_, view)| view.cluster == state.cluster && view.members.iter().any(|member| member.id == own));
    // They may be electing a leader just now.
    let is_majority =
        views.iter().filter(|(member, _)| !member.is_learner).count() > state.members.voters().count() / 2;
    match views.into_iter().find(|(_, view)| is_majority || ![0, own].contains(&view.leader)) {
        Some((member, _)) => Err(RecoverError::StillWorks { member: member.id }),
        None => Ok(()),
    }
}

async fn ask_all(dialer: &Dialer, members: Vec<Member>) -> Vec<(Member, View)> {
    let mut asking = JoinSet::new();
    for member in members {
        let dialer = dialer.clone();
        asking.spawn(async move {
            for url in member.peer_urls.clone() {
                if let Ok(Ok(view)) = tokio::time::timeout(ASKING, ask_for_view(&dialer, &url)).await {
                    return Some((member, view));
                }
            }
            None
        });
    }
    asking.join_all().await.into_iter().flatten().collect()
}
