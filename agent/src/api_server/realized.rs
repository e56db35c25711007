//! Serves `/statedb/{table}/realized`: waits until the kernel has a revision of a table.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use datapath::Status;
use tokio::sync::watch;

use super::{Failure, Shared};

const DEFAULT_TIMEOUT_SECS: u64 = 10;
const MAX_TIMEOUT_SECS: u64 = 300;

pub(super) async fn wait(
    State(shared): State<Arc<Shared>>,
    Path(table): Path<String>,
    Query(query): Query<Vec<(String, String)>>,
) -> Result<Json<api::Realized>, Failure> {
    let tables = &shared.tables;
    let (current, in_kernel): (u64, fn(&Status) -> u64) = match table.as_str() {
        "policy-map" => (tables.policy_map.snapshot().revision(), |status| status.policy_revision),
        "ipcache" => (tables.ipcache.snapshot().revision(), |status| status.ipcache_revision),
        "frontends" => (tables.frontends.snapshot().revision(), |status| status.frontends_revision),
        _ => {
            return Err(Failure::not_found(format!(
                "{table:?} is not one of the kernel's tables: policy-map, ipcache, frontends"
            )));
        }
    };
    let wanted = Wanted::parse(&query, current).map_err(|why| Failure::new(StatusCode::BAD_REQUEST, why))?;
    match wanted.reached(shared.health.datapath.clone(), in_kernel).await {
        Ok(revision) => Ok(Json(api::Realized { revision })),
        Err(behind) => Err(Failure::new(StatusCode::GATEWAY_TIMEOUT, behind)),
    }
}

#[derive(Debug, PartialEq)]
struct Wanted {
    revision: u64,
    timeout: Duration,
}

#[derive(Debug, thiserror::Error)]
enum QueryError {
    #[error("there is no parameter {0:?}: there are revision and timeout")]
    Unknown(String),
    #[error("revision is {0:?}: it must be a whole number")]
    Revision(String),
    #[error("timeout is {0:?}: it must be a whole number of seconds, at most {MAX_TIMEOUT_SECS}")]
    Timeout(String),
}

#[derive(Debug, thiserror::Error)]
#[error("the kernel has revision {found} of the table, not yet {wanted}: `causeway status --verbose` shows what waits")]
struct Behind {
    found: u64,
    wanted: u64,
}

impl Wanted {
    fn parse(query: &[(String, String)], current: u64) -> Result<Self, QueryError> {
        let mut wanted = Self { revision: current, timeout: Duration::from_secs(DEFAULT_TIMEOUT_SECS) };
        for (name, value) in query {
            match name.as_str() {
                "revision" => wanted.revision = value.parse().map_err(|_| QueryError::Revision(value.clone()))?,
                "timeout" => {
                    let secs = value.parse().ok().filter(|secs| *secs <= MAX_TIMEOUT_SECS);
                    wanted.timeout = Duration::from_secs(secs.ok_or_else(|| QueryError::Timeout(value.clone()))?);
                }
                _ => return Err(QueryError::Unknown(name.clone())),
            }
        }
        Ok(wanted)
    }

    async fn reached(&self, mut status: watch::Receiver<Status>, in_kernel: fn(&Status) -> u64) -> Result<u64, Behind> {
        let is_reached = |status: &Status| in_kernel(status) >= self.revision;
        // However the wait ends, the last status decides.
        drop(tokio::time::timeout(self.timeout, status.wait_for(is_reached)).await);
        let found = in_kernel(&status.borrow());
        if found >= self.revision { Ok(found) } else { Err(Behind { found, wanted: self.revision }) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(name: &str, value: &str) -> Result<Wanted, QueryError> {
        Wanted::parse(&[(name.to_owned(), value.to_owned())], 7)
    }

    #[tokio::test]
    async fn the_answer_waits_for_the_kernel_and_says_when_it_is_behind() {
        let in_kernel: fn(&Status) -> u64 = |status| status.frontends_revision;
        let (kernel, status) = watch::channel(Status { frontends_revision: 6, ..Status::default() });
        let behind = parse("timeout", "0").unwrap().reached(status.clone(), in_kernel).await.unwrap_err();
        assert_eq!((behind.found, behind.wanted), (6, 7));

        let patient = parse("timeout", "300").unwrap();
        let follow = async {
            tokio::task::yield_now().await;
            kernel.send_modify(|status| status.frontends_revision = 8);
        };
        let (reached, ()) = tokio::join!(patient.reached(status, in_kernel), follow);
        assert_eq!(reached.unwrap(), 8);
    }

    #[test]
    fn no_parameter_is_ignored() {
        assert_eq!(parse("revision", "3").unwrap().revision, 3);
        for (name, value) in [("revision", "-1"), ("timeout", "301"), ("timeout", "1s"), ("revison", "3")] {
            assert!(parse(name, value).unwrap_err().to_string().contains(name), "{name}={value}");
        }
    }
}
