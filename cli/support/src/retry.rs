//! Repeats a request until a condition holds.

use std::time::Duration;

use anyhow::{Result, anyhow};
use tokio::time::Instant;

/// Interval between two requests.
const ASK: Duration = Duration::from_millis(500);

/// Repeats the request until `missing` returns `None`.
///
/// # Errors
///
/// After `limit`, with the last result of `missing`, or the last error.
pub async fn until<T>(
    limit: Duration,
    ask: impl AsyncFn() -> Result<T>,
    missing: impl Fn(&T) -> Option<String>,
) -> Result<()> {
    let end = Instant::now() + limit;
    let mut last = None;
    loop {
        let asked = tokio::time::timeout_at(end, ask()).await;
        // An attempt that the limit cuts short says less than the one before it.
        let lacking = match asked.unwrap_or_else(|_| Err(last.unwrap_or_else(|| anyhow!("there is no answer")))) {
            Ok(answer) => match missing(&answer) {
                None => return Ok(()),
                Some(lacking) => anyhow!(lacking),
            },
            Err(error) => error,
        };
        if Instant::now() + ASK > end {
            return Err(lacking.context(format!("gave up after {limit:?}")));
        }
        last = Some(lacking);
        tokio::time::sleep(ASK).await;
    }
}
