//! The members of the store. This command asks them, so that thousands of agents need not.

use std::collections::BTreeMap;
use std::time::Duration;

use api::{State, Status, paths};
use cli_support::output::visible;
use kvstore::MemberState;

use super::Args;
use crate::commands::server_faults::server_fault;

/// How long members of the store have to answer.
pub(super) const MEMBERS_WITHIN: Duration = Duration::from_secs(1);
/// The same where the exit code depends on it.
const VOTERS_WITHIN: Duration = Duration::from_secs(2);

/// What is wrong with voters of the store, or with this server's member. Whoever restarts servers one by one must not go on meanwhile.
pub(super) struct Fault {
    pub(super) text: String,
    /// It does not end by itself, as the agent's alarms may. The restart that those suggest would lose what a member has only in memory.
    pub(super) is_lasting: bool,
}

pub(super) async fn fault(args: &Args) -> Option<Fault> {
    let fault = |text: &str, is_lasting| Fault { text: format!("store members: {text}"), is_lasting };
    if let Some(own) = server_fault() {
        return Some(fault(&own.problem, true));
    }
    let members = states(args, VOTERS_WITHIN).await?;
    let own = bootstrap::member_name(&bootstrap::Layout::default()).ok().flatten();
    let counts =
        |member: &&MemberState| !member.is_learner || own.as_ref().is_some_and(|own| own.as_str() == member.name);
    let ill: Vec<&MemberState> = members.iter().filter(counts).filter(|member| !member.is_well()).collect();
    if ill.is_empty() {
        return unlisted_member(&members).map(|text| fault(text, false));
    }
    let text = ill.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    Some(fault(&visible(&text), ill.iter().any(|member| member.has_lost_files())))
}

/// The same beside alarms of the agent. Only a server takes the time to ask.
pub(super) async fn lasting_fault(args: &Args) -> Option<Fault> {
    let is_server = bootstrap::Layout::default().store().exists() || server_fault().is_some();
    if is_server { fault(args).await.filter(|fault| fault.is_lasting) } else { None }
}

/// `None` for a store with one member that is well.
pub(super) async fn status(args: &Args, is_store_up: bool) -> Option<Status> {
    let members = if is_store_up { states(args, MEMBERS_WITHIN).await } else { None };
    let members = members.unwrap_or_default();
    let own_fault = server_fault().map(|fault| fault.problem).or_else(|| unlisted_member(&members).map(str::to_owned));
    let is_well = own_fault.is_none() && members.iter().all(MemberState::is_well);
    let msg = own_fault.into_iter().chain(members.iter().map(ToString::to_string)).collect::<Vec<_>>().join(", ");
    (!msg.is_empty()).then_some(Status { state: if is_well { State::Ok } else { State::Warning }, msg })
}

async fn states(args: &Args, within: Duration) -> Option<Vec<MemberState>> {
    let options: BTreeMap<String, String> = args.view.socket.get(paths::OPTIONS).await.ok()?;
    let config = kvstore::Options::parse(options.get("kvstore-opt")?).ok()?.etcd_config().ok()?;
    Some(kvstore::member_states(&config, within).await)
}

/// A removed member notes that in its data, which may be lost too. Members that do not answer may be listed under other names.
fn unlisted_member(members: &[MemberState]) -> Option<&'static str> {
    let own = bootstrap::member_name(&bootstrap::Layout::default()).ok()??;
    let is_unlisted =
        !members.is_empty() && members.iter().all(|member| member.is_well() && member.name != own.as_str());
    is_unlisted.then_some("this server has no member in the store: run `causeway join ADDRESS TOKEN --server`")
}
