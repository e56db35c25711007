//! `/livez` and `/readyz`. As in etcd each of their checks also has its own page.

use std::time::Duration;

use http::StatusCode;

use super::ClientContext;
use crate::core::{Caller, Failure, Request as Ask, auth::Privilege};

/// Timeout of the read in a health check, as in etcd: the election timeout plus 5 s.
const READ_TIMEOUT: Duration = Duration::from_secs(6);
/// Name of a check, and whether `/livez` and `/readyz` include it.
const CHECKS: [(&str, bool, bool); 4] = [
    ("serializable_read", true, true),
    ("linearizable_read", false, true),
    ("non_learner", false, true),
    // Damaged data is refused at the start; the leader or a client may still raise the CORRUPT alarm later.
    ("data_corruption", false, true),
];

/// The code and text of a probe's page; `None` if there is no such page.
pub(super) async fn answer(client: &ClientContext, path: &str, query: &str) -> Option<(StatusCode, String)> {
    let (probe, one) = match path[1..].split_once('/') {
        Some((probe, check)) => (probe, Some(check)),
        None => (&path[1..], None),
    };
    let asked = |(name, alive, ready): &(&str, bool, bool)| {
        (if probe == "livez" { *alive } else { *ready }) && one.is_none_or(|one| one == *name)
    };
    let wanted: Vec<_> = CHECKS.iter().filter(|check| asked(check)).map(|(name, ..)| *name).collect();
    if wanted.is_empty() {
        return None;
    }
    let excluded = |name: &str| one.is_none() && query.split('&').any(|part| part == format!("exclude={name}"));
    let (mut code, mut reasons) = (StatusCode::OK, String::new());
    for name in wanted.into_iter().filter(|name| !excluded(name)) {
        // `/livez` only shows that the process answers: restarting it would not help against a failed disk or a lost
        // leader.
        let checked = match name {
            "linearizable_read" => serves(client).await,
            "non_learner" if client.shared.is_learner() => Err("not supported for learner".to_owned()),
            "data_corruption" if client.shared.is_corrupt() => Err("alarm activated: CORRUPT".to_owned()),
            _ => Ok(()),
        };
        match checked {
            Ok(()) => reasons.push_str(&format!("[+]{name} ok\n")),
            Err(reason) => {
                reasons.push_str(&format!("[-]{name} failed: {reason}\n"));
                code = StatusCode::SERVICE_UNAVAILABLE;
            }
        }
    }
    let verbose = query.split('&').any(|part| part == "verbose" || part.starts_with("verbose="));
    let text = match (code, verbose) {
        (StatusCode::OK, false) => "ok\n".to_owned(),
        (StatusCode::OK, true) => reasons + "ok\n",
        _ => reasons,
    };
    Some((code, text))
}

/// Whether a linearizable read succeeds in time.
pub(super) async fn serves(client: &ClientContext) -> Result<(), String> {
    if !client.shared.has_leader() {
        return Err(Failure::NoLeader.to_string());
    }
    match tokio::time::timeout(READ_TIMEOUT, client.handle.ask(Caller::Anonymous, Ask::Barrier(Privilege::None))).await
    {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(failure)) => Err(failure.to_string()),
        Err(_) => Err("a read took too long".to_owned()),
    }
}
