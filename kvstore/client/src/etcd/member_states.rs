//! Asks each member of a store how it is.

use std::collections::BTreeSet;
use std::time::Duration;

use etcd_client::ResponseHeader;
use futures_util::future::{join_all, select_ok};
use tokio::time::timeout;

use super::{known_endpoints, member_client};
use crate::{Address, EtcdConfig, HostAlias};

/// Among the errors in the status of a member of our store.
const FULL_DISK: &str = "its disk is full";
/// Part of such an error, and so of the text of a [`MemberState`].
pub const LOST_FILES: &str = "has lost its files";
/// How its errors about other members begin.
const ABOUT_OTHERS: &str = "it ";
/// Between two questions to a member that lacks entries.
const PAUSE: Duration = Duration::from_millis(50);

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberState {
    /// Its ID in hexadecimal if it has never started.
    pub name: String,
    pub is_learner: bool,
    pub is_leader: bool,
    pub progress: Progress,
    /// What it says is wrong between it and other members, as the rest of a sentence that begins with its name.
    pub warnings: Vec<String>,
    /// Those of the whole store, such as NOSPACE. Only the leader has them.
    pub alarms: BTreeSet<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Progress {
    /// It has applied all that any member had when the question began.
    InSync,
    /// It still lacks so many of those entries.
    Behind(u64),
    /// It answers, and knows no leader.
    NoLeader,
    /// It takes writes only until its log is full too.
    FullDisk,
    Silent,
    /// It answers at an endpoint of this store, but belongs to another one. It has the name of that endpoint.
    OtherStore,
    /// It has not answered, but the configuration does not have an address for each member.
    Unknown,
}

/// The members by name, or by URL if none lists them within `limit`. None if the store has only one, without
/// an alarm, and neither that nor this client finds a second store; and for a user who may not read the client's key.
pub async fn member_states(config: &EtcdConfig, limit: Duration) -> Vec<MemberState> {
    // The member that a client would choose may take connections and answer nothing.
    let mut sources = vec![config.clone()];
    let known = Some(known_endpoints(config)).filter(|urls| urls.len() > 1).unwrap_or_default();
    sources.extend(known.iter().flat_map(|url| config.addresses(url).into_iter().map(|it| only(config, url, it))));
    if let Err(error) = crate::Etcd::connect(config, false) {
        let is_for_others = config.key_file.as_ref().is_some_and(|key| std::fs::File::open(key).is_err());
        return if is_for_others { Vec::new() } else { vec![MemberState::unasked(&error)] };
    }
    let list = async |source| member_client(source).await.map_err(drop)?.member_list().await.map_err(drop);
    let listings = sources.iter().map(|source| Box::pin(list(source)));
    let silent = |url: &String| MemberState {
        name: url.clone(),
        is_learner: false,
        is_leader: false,
        progress: Progress::Silent,
        warnings: Vec::new(),
        alarms: BTreeSet::new(),
    };
    let list = match timeout(limit, select_ok(listings)).await {
        Ok(Ok((list, _))) => list,
        Ok(Err(())) | Err(_) => return known.iter().map(silent).collect(),
    };
    let members = list.members();
    let learned = members.iter().flat_map(etcd_client::Member::client_urls);
    let is_learning = config.auto_sync_interval.is_some_and(|nanos| nanos > 0);
    let urls = config.endpoints.iter().chain(learned.filter(|url| is_learning && !config.endpoints.contains(url)));
    // Former members, which may be gone for good, would make every question take the whole limit.
    let is_alone =
        members.len() < 2 && known_endpoints(config).iter().flat_map(|url| config.addresses(url)).count() < 2;
    let urls: Vec<String> = if is_alone { known_endpoints(config) } else { urls.cloned().collect() };
    let places: Vec<_> =
        urls.iter().flat_map(|url| config.addresses(url).into_iter().map(|it| only(config, url, it))).collect();
    let ask = async |place| {
        timeout(limit, async { member_client(place).await.ok()?.status().await.ok() }).await.ok().flatten()
    };
    let answers = places.iter().zip(join_all(places.iter().map(ask)).await);
    let store_of = |header: Option<&ResponseHeader>| header.map(ResponseHeader::cluster_id);
    let (answers, strangers): (Vec<_>, Vec<_>) = answers
        .filter_map(|(place, status)| Some((place, status?)))
        .partition(|(_, status)| store_of(status.header()) == store_of(list.header()));
    let furthest = answers.iter().map(|(_, status)| status.raft_applied_index()).max().unwrap_or_default();
    let answers = join_all(answers.into_iter().map(|(place, status)| caught_up(place, status, furthest, limit))).await;
    let is_quiet = |status| warnings(status).is_empty() && alarms(status).is_empty();
    if members.len() < 2 && strangers.is_empty() && answers.iter().all(is_quiet) {
        return Vec::new();
    }
    let answer_of = |id| answers.iter().find(|it| it.header().is_some_and(|header| header.member_id() == id));
    let led = answers.iter().filter(|status| status.leader() != 0);
    let leader = led.max_by_key(|status| status.raft_term()).map(etcd_client::StatusResponse::leader);
    let state = |member: &etcd_client::Member| MemberState {
        name: if member.name().is_empty() { format!("{:x}", member.id()) } else { member.name().to_owned() },
        is_learner: member.is_learner(),
        is_leader: leader == Some(member.id()),
        warnings: {
            let mut said = answer_of(member.id()).map(warnings).unwrap_or_default();
            if answers.iter().any(|status| names_as_corrupt(status, member.id())) {
                said.push(format!("is named by the alarm CORRUPT: replace member {:x}", member.id()));
            }
            said
        },
        alarms: answer_of(member.id()).filter(|_| leader == Some(member.id())).map(alarms).unwrap_or_default(),
        progress: match answer_of(member.id()) {
            Some(status) if status.errors().iter().any(|error| error == FULL_DISK) => Progress::FullDisk,
            Some(status) if status.leader() == 0 => Progress::NoLeader,
            Some(status) if status.raft_applied_index() >= furthest => Progress::InSync,
            Some(status) => Progress::Behind(furthest - status.raft_applied_index()),
            None if is_learning || config.address_file.is_some() || places.len() >= members.len() => Progress::Silent,
            None => Progress::Unknown,
        },
    };
    let stranger = |(place, _): &(&EtcdConfig, _)| {
        let alias = place.cilium_host_aliases.iter().flat_map(|alias| &alias.ips).next();
        let name = alias.map_or_else(|| place.endpoints.concat(), ToString::to_string);
        MemberState { progress: Progress::OtherStore, ..silent(&name) }
    };
    let mut states: Vec<_> = members.iter().map(state).chain(strangers.iter().map(stranger)).collect();
    states.sort_by(|a, b| a.name.cmp(&b.name));
    states
}

/// The member's last status within `limit`. A follower of a busy store is always a few entries behind, and so is one of a quiet store
/// that receives nothing: only the first reaches the entry `furthest`.
async fn caught_up(
    place: &EtcdConfig,
    mut status: etcd_client::StatusResponse,
    furthest: u64,
    limit: Duration,
) -> etcd_client::StatusResponse {
    let waiting = async {
        while status.raft_applied_index() < furthest && status.leader() != 0 {
            runtime::sleep(PAUSE).await;
            status = member_client(place).await.ok()?.status().await.ok()?;
        }
        Some(())
    };
    timeout(limit, waiting).await.ok();
    status
}

/// Whether the member that has answered has its data only in memory.
pub fn has_lost_files(status: &etcd_client::StatusResponse) -> bool {
    status.errors().iter().any(|error| error.contains(LOST_FILES))
}

/// Whether the member that has answered cannot keep what it is sent.
pub fn lacks_room(status: &etcd_client::StatusResponse) -> bool {
    has_lost_files(status) || status.errors().iter().any(|error| error == FULL_DISK)
}

/// Whether the alarm CORRUPT is raised for this member.
pub fn names_as_corrupt(status: &etcd_client::StatusResponse, member: u64) -> bool {
    let alarm = format!("memberID:{member} alarm:CORRUPT");
    status.errors().iter().any(|error| error.trim() == alarm)
}

fn warnings(status: &etcd_client::StatusResponse) -> Vec<String> {
    status.errors().iter().filter_map(|error| error.strip_prefix(ABOUT_OTHERS)).map(str::to_owned).collect()
}

/// etcd writes each as `memberID:7 alarm:NOSPACE `.
fn alarms(status: &etcd_client::StatusResponse) -> BTreeSet<String> {
    let words = status.errors().iter().flat_map(|error| error.split_whitespace());
    words.filter_map(|word| word.strip_prefix("alarm:")).map(str::to_owned).collect()
}

/// The configuration for one address of an endpoint.
pub(super) fn only(config: &EtcdConfig, endpoint: &str, address: Address) -> EtcdConfig {
    let alias = match address {
        Address::Tcp { authority, host } if host.parse::<std::net::IpAddr>().is_err() => {
            authority.parse().ok().map(|it: std::net::SocketAddr| HostAlias { hostname: host, ips: vec![it.ip()] })
        }
        _ => None,
    };
    let (endpoints, cilium_host_aliases) = (vec![endpoint.to_owned()], alias.into_iter().collect());
    let config = EtcdConfig { endpoints, cilium_host_aliases, ..config.clone() };
    EtcdConfig { address_file: None, auto_sync_interval: None, members_file: None, ..config }
}

// === impl MemberState ===

impl MemberState {
    /// Whether it has its data only in memory.
    pub fn has_lost_files(&self) -> bool {
        self.warnings.iter().any(|warning| warning.contains(LOST_FILES))
    }

    /// Stands for all of them.
    fn unasked(error: &dyn std::error::Error) -> Self {
        Self {
            name: "this host".to_owned(),
            is_learner: false,
            is_leader: false,
            progress: Progress::Unknown,
            warnings: vec![format!("cannot ask them: {}", runtime::chain(error))],
            alarms: BTreeSet::new(),
        }
    }

    pub fn is_well(&self) -> bool {
        self.is_in_sync() && self.alarms.is_empty()
    }

    pub fn is_in_sync(&self) -> bool {
        self.warnings.is_empty() && matches!(self.progress, Progress::InSync | Progress::Unknown)
    }
}

impl std::fmt::Display for MemberState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}{} ", self.name, if self.is_learner { " (learner)" } else { "" })?;
        match self.progress {
            Progress::Silent => f.write_str("does not answer"),
            Progress::OtherStore => f.write_str("belongs to another store"),
            Progress::FullDisk => f.write_str("has a full disk"),
            Progress::NoLeader => f.write_str("has no leader"),
            _ if !self.warnings.is_empty() => f.write_str(&self.warnings.join(", and ")),
            _ if !self.alarms.is_empty() => {
                let alarms: Vec<&str> = self.alarms.iter().map(String::as_str).collect();
                write!(f, "leads, and refuses writes for the alarm {}", alarms.join(" and "))
            }
            _ if self.is_leader => f.write_str("leads"),
            Progress::Unknown => f.write_str("is not among the endpoints"),
            Progress::InSync => f.write_str("is in sync"),
            Progress::Behind(1) => f.write_str("is 1 entry behind"),
            Progress::Behind(entries) => write!(f, "is {entries} entries behind"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Regression: with a certificate that was not valid by this host's clock, all members counted as well.
    #[tokio::test]
    async fn members_that_cannot_be_asked_are_not_well() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("client.pem");
        let (cert_file, key_file) = (Some(file.clone()), Some(file.clone()));
        let config = EtcdConfig { cert_file, key_file, ..EtcdConfig::insecure("https://127.0.0.1:1") };
        assert_eq!(member_states(&config, Duration::ZERO).await, [], "the key is not for this user");
        std::fs::write(file, "no certificate").unwrap();
        let states = member_states(&config, Duration::ZERO).await;
        assert!(!states[0].is_well() && states[0].to_string().starts_with("this host cannot ask them"));
    }
}
