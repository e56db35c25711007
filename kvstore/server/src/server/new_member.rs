//! Decides what an empty data directory becomes: a store of its own, one of several founders, or a member that joins.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use crate::{
    config::Config,
    core::members::{Member, Members},
    disk::Identity,
    driver::{NewMember, RecoverError},
    identity::{cluster_id, identity, member_id},
    transport::{Dialer, ask_for_members},
};

/// etcd's default.
const TOKEN: &str = "etcd-cluster";
/// A member that is asked may not have applied the addition yet, or may be starting.
const JOIN_WITHIN: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(200);

pub(super) fn new_member(config: &Config, dialer: &Dialer) -> Result<NewMember, RecoverError> {
    let mut listed: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (name, url) in &config.replication.initial_cluster {
        listed.entry(name).or_default().push(url.clone());
    }
    let (token, own_urls) = (config.initial_cluster_token.as_deref(), &config.initial_advertise_peer_urls);
    if config.replication.joins {
        let others = members_to_ask(config)?;
        // The caller may itself run in a runtime.
        let joined = std::thread::scope(|scope| scope.spawn(|| join(dialer, &others, own_urls)).join());
        return joined.unwrap_or_else(|panic| std::panic::resume_unwind(panic)).map_err(RecoverError::Join);
    }
    if listed.len() <= 1 {
        return Ok(NewMember { identity: identity(token, own_urls), members: Members::default() });
    }
    let token = token.unwrap_or(TOKEN);
    let own = member_id(token, listed.get(config.name.as_str()).unwrap_or(own_urls));
    let row = |(name, peer_urls): (&str, Vec<String>)| Member {
        id: member_id(token, &peer_urls),
        name: name.to_owned(),
        peer_urls,
        ..Member::default()
    };
    let members = Members::new(listed.into_iter().map(row).collect());
    Ok(NewMember { identity: Identity { cluster_id: cluster_id(members.voters()), member_id: own }, members })
}

/// Refuses a join that cannot work, before a data directory is made for it.
pub(super) fn check(config: &Config) -> Result<(), RecoverError> {
    if config.replication.joins && !config.data_dir.exists() { members_to_ask(config).map(drop) } else { Ok(()) }
}

fn members_to_ask(config: &Config) -> Result<Vec<String>, RecoverError> {
    let others = config.replication.initial_cluster.iter().filter(|(name, _)| *name != config.name);
    let urls: Vec<String> = others.map(|(_, url)| url.clone()).collect();
    let rule = "the data directory is empty, and --initial-cluster-state=existing needs the other members in --initial-cluster";
    if urls.is_empty() { Err(RecoverError::Join(rule.to_owned())) } else { Ok(urls) }
}

/// Asks the other members which ID was added for our peer URLs.
fn join(dialer: &Dialer, others: &[String], own_urls: &[String]) -> Result<NewMember, String> {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(|error| error.to_string())?;
    let (began, mut reasons) = (Instant::now(), BTreeMap::new());
    while began.elapsed() < JOIN_WITHIN {
        for url in others {
            let asked = runtime.block_on(ask_for_members(dialer, url)).map_err(|error| error.to_string());
            match asked.and_then(|(cluster_id, rows)| find(cluster_id, rows, own_urls)) {
                Ok(member) => return Ok(member),
                Err(reason) => reasons.insert(url, format!("{url}: {reason}")),
            };
        }
        std::thread::sleep(PAUSE);
    }
    Err(reasons.into_values().collect::<Vec<_>>().join("; "))
}

fn find(cluster_id: u64, rows: Vec<Member>, own_urls: &[String]) -> Result<NewMember, String> {
    let is_own = |url: &String| own_urls.iter().any(|own| own.trim_end_matches('/') == url.trim_end_matches('/'));
    let Some(own) = rows.iter().find(|member| member.peer_urls.iter().any(is_own)) else {
        return Err(format!(
            "no member has the peer URL {}: add one with `causeway kvstore member add`",
            own_urls.join(",")
        ));
    };
    if own.started_with.is_some() {
        return Err(format!(
            "member {:x} has run before, and its data is gone: remove it, and add it as a new member",
            own.id
        ));
    }
    let identity = Identity { cluster_id, member_id: own.id };
    Ok(NewMember { identity, members: Members { is_joining: true, ..Members::new(rows) } })
}
