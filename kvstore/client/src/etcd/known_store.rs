//! Keeps a client with the store that it knows, if two answer at its endpoints.
//!
//! A recovery gives a store a new ID. The client follows only when its own store has stopped working, and does not go back to a
//! former server that returns with the old one.

use std::time::Duration;

use tokio::time::timeout;

use super::dial::{Attempt, first};
use super::member_states::only;
use super::members::Endpoint;
use crate::EtcdConfig;

/// An endpoint that takes longer is tried last, so a slow link stays usable.
const ASKING: Duration = Duration::from_millis(1_500);

#[derive(Debug, Clone)]
pub(super) struct KnownStore {
    pub(super) id: u64,
    /// The stores that the client has left for this one.
    pub(super) former: Vec<u64>,
    /// Those of its members.
    pub(super) urls: Vec<String>,
}

/// What an endpoint has said of itself.
#[derive(Debug, Clone, Copy)]
struct Seen {
    store_id: u64,
    has_leader: bool,
}

/// Endpoints by their answers.
#[derive(Debug, Default)]
pub(super) struct Choice {
    /// The best first.
    pub(super) usable: Vec<Endpoint>,
    /// The names of those that are of a former store.
    pub(super) refused: Vec<String>,
}

impl KnownStore {
    /// Asks the endpoints in turn, until one is of this store and has a leader.
    pub(super) async fn choose(&self, config: &EtcdConfig, endpoints: Vec<Endpoint>) -> Choice {
        let ask = |(endpoint, _): (Endpoint, Option<Seen>)| -> Attempt<_, Endpoint> {
            let (config, id) = (only(config, &endpoint.0, endpoint.1.clone()), self.id);
            Box::pin(async move {
                let seen = timeout(ASKING, ask(&config)).await.ok().flatten();
                let works = seen.is_some_and(|seen| seen.store_id == id && seen.has_leader);
                let answer = if works { Ok(endpoint.clone()) } else { Err(std::io::ErrorKind::NotFound.into()) };
                ((endpoint, seen), answer)
            })
        };
        match first(endpoints.iter().map(|endpoint| (endpoint.clone(), None)).collect(), ask).await {
            Ok(endpoint) => Choice { usable: vec![endpoint], ..Choice::default() },
            Err(answers) => {
                let seen = |endpoint: &Endpoint| answers.iter().find(|((asked, _), _)| asked == endpoint)?.0.1;
                self.judge(endpoints.iter().map(|endpoint| (endpoint.clone(), seen(endpoint))).collect())
            }
        }
    }

    /// No endpoint is of this store and has a leader.
    fn judge(&self, mut answers: Vec<(Endpoint, Option<Seen>)>) -> Choice {
        let own = answers.iter().filter(|(_, seen)| seen.is_some_and(|seen| seen.store_id == self.id)).count();
        let will_elect = own > self.urls.len() / 2;
        // On a member's own machine, somebody has put the former data back.
        let is_refused = |((name, _), seen): &mut (Endpoint, Option<Seen>)| {
            seen.is_some_and(|seen| self.former.contains(&seen.store_id)) && !self.urls.contains(name)
        };
        let refused = answers.extract_if(.., is_refused).map(|((name, _), _)| name).collect();
        answers.sort_by_key(|(_, seen)| match seen {
            Some(seen) if seen.store_id == self.id && will_elect => 0,
            Some(seen) if seen.has_leader => 1,
            Some(_) => 2,
            None => 3,
        });
        Choice { usable: answers.into_iter().map(|(endpoint, _)| endpoint).collect(), refused }
    }
}

async fn ask(config: &EtcdConfig) -> Option<Seen> {
    let status = super::member_client(config).await.ok()?.status().await.ok()?;
    Some(Seen { store_id: status.header()?.cluster_id(), has_leader: status.leader() != 0 })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Address;

    /// The store 8 has replaced 7. Returns the usable ones of a, b and c; `members` names those on its list.
    fn usable(members: &str, answers: [Option<(u64, bool)>; 3]) -> String {
        let url = |name: char| format!("http://{name}:1");
        let known = KnownStore { id: 8, former: vec![7], urls: members.chars().map(url).collect() };
        let endpoints = "abc".chars().map(|name| (url(name), Address::of(&url(name))));
        let answers = answers.map(|seen| seen.map(|(store_id, has_leader)| Seen { store_id, has_leader }));
        known.judge(endpoints.zip(answers).collect()).usable.iter().map(|(name, _)| &name[7..8]).collect()
    }

    #[test]
    fn a_client_follows_a_recovery_and_does_not_go_back() {
        let (electing, recovered, former) = (Some((8, false)), Some((9, true)), Some((7, true)));
        assert_eq!(usable("abc", [None, electing, recovered]), "cba");
        assert_eq!(usable("abc", [recovered, electing, electing]), "bca");
        assert_eq!(usable("b", [former, None, former]), "b");
        assert_eq!(usable("b", [None, former, None]), "bac");
    }
}
