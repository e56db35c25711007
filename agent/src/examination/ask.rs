//! Asks every node of the cluster to examine itself, and collects the answers.

use std::sync::Arc;
use std::time::Duration;

use api::Examinations;
use kvstore::{Backend, Event, Following};
use model::ClusterName;
use wire::own;

use super::MAX_ANSWER;

/// Time limit for each request to the store.
const STORE: Duration = Duration::from_secs(5);

/// Returns when all `nodes` have answered, or after `limit`.
///
/// # Errors
///
/// When the request cannot be written.
pub(crate) async fn ask(
    store: Arc<dyn Backend>,
    cluster: &ClusterName,
    nodes: Vec<String>,
    limit: Duration,
) -> Result<Examinations, String> {
    let id = rand::random();
    let request = async {
        // It outlasts the wait. If the caller goes away, its end removes request and answers.
        let lease = store.lease_grant(limit + 2 * STORE).await?.id;
        store.put(own::doctor_request_key(cluster, id).into(), "".into(), Some(lease)).await?;
        Ok::<_, kvstore::Error>(lease)
    };
    let lease = tokio::time::timeout(STORE, request).await;
    let lease = lease.map_err(|_| format!("no answer within {STORE:?}"))?.map_err(|error| error.full())?;

    let prefix = own::doctor_answers_prefix(cluster, id);
    let mut answers: Examinations = nodes.into_iter().map(|node| (node, None)).collect();
    let mut following = Following::new(Arc::clone(&store), prefix.clone());
    let collect = async {
        while answers.values().any(Option::is_none) {
            for event in following.next().await {
                let (Event::Created(kv) | Event::Modified(kv)) = event else { continue };
                let key = String::from_utf8_lossy(&kv.key);
                let answer = key.strip_prefix(&prefix).and_then(|node| answers.get_mut(node));
                if let Some(answer) = answer.filter(|_| kv.value.len() <= MAX_ANSWER) {
                    *answer = serde_json::from_slice(&kv.value).ok();
                }
            }
        }
    };
    tokio::time::timeout(limit, collect).await.ok();
    tokio::time::timeout(STORE, store.lease_revoke(lease)).await.ok();
    Ok(answers)
}
