//! Guards `--force-new-cluster`, which stops the other members with the writes that this one lacks.
//!
//! It is refused while they work or one of them has later writes. And it acts only once, because people leave it in their units.

use std::{fs, io, path::Path};

use crate::{
    config::Config,
    core::{members::Member, raft_log::LogEnd, state::State},
    driver::RecoverError,
    transport::{Dialer, FormerMembers, View, ask_for_views},
};

/// An empty file in the data directory, from a start with the flag until one without it.
const FILE: &str = "forced";

/// Whether this start is to remove the other members.
pub(super) fn is_due(config: &Config) -> bool {
    let file = config.data_dir.join(FILE);
    if !config.replication.force_new_cluster {
        // Mostly there is none.
        drop(fs::remove_file(file));
        return false;
    }
    let has_acted = file.exists();
    if has_acted {
        tracing::warn!(
            file = %file.display(),
            "--force-new-cluster has acted at an earlier start, and does nothing now: take it out. For another recovery, remove the file"
        );
    }
    !has_acted
}

pub(super) fn note_done(data_dir: &Path) -> io::Result<()> {
    atomic_file::write(&data_dir.join(FILE), "", 0o600)
}

/// Asks the other members, and has the store call them from now on, in case one of them is forced too.
pub(super) fn prepare(dialer: &Dialer, data_dir: &Path, state: &State) -> Result<(), RecoverError> {
    let others: Vec<&Member> = state.members.rows.iter().filter(|member| member.id != state.member).collect();
    let urls: Vec<String> = others.iter().flat_map(|member| member.peer_urls.clone()).collect();
    let answers = ask(dialer, urls.clone()).map_err(RecoverError::Ask)?;
    let view_of = |member: &Member| {
        let views = answers.iter().filter(|(url, _)| member.peer_urls.contains(url));
        views.filter_map(|(_, view)| view.as_ref().ok()).find(|view| view.cluster == state.cluster)
    };
    let answering = others.iter().filter_map(|member| Some((*member, view_of(member)?)));
    // A removed member stops nobody.
    let (knowing, without_it): (Vec<_>, Vec<_>) =
        answering.partition(|(_, view)| view.members.iter().any(|member| member.id == state.member));
    check(state, &knowing)?;
    if state.members.removed.contains(&state.member) || !without_it.is_empty() {
        return Ok(());
    }
    FormerMembers::with(data_dir, urls).write(data_dir).map_err(|error| RecoverError::Disk(Box::new(error)))
}

fn check(state: &State, views: &[(&Member, &View)]) -> Result<(), RecoverError> {
    // They may be electing a leader just now.
    let is_majority =
        views.iter().filter(|(member, _)| !member.is_learner).count() > state.members.voters().count() / 2;
    if let Some((member, _)) = views.iter().find(|(_, view)| is_majority || ![0, state.member].contains(&view.leader)) {
        return Err(RecoverError::StillWorks { member: member.id });
    }
    let own_end = LogEnd { term: state.applied_term, index: state.applied };
    match views.iter().find(|(_, view)| view.log_end > Some(own_end)) {
        Some((member, _)) => Err(RecoverError::LaterWrites { member: member.id }),
        None => Ok(()),
    }
}

fn ask(dialer: &Dialer, urls: Vec<String>) -> io::Result<Vec<(String, io::Result<View>)>> {
    let ask = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.map(|runtime| runtime.block_on(ask_for_views(dialer, urls)))
    };
    // The caller may itself run in a runtime.
    let asked = std::thread::scope(|scope| scope.spawn(ask).join());
    asked.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}
