//! Work that a loop goes on with between its events, where there is any.

use std::future::Future;
use std::pin::Pin;

pub(crate) type Task<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Waits for ever where there is none.
pub(crate) async fn pending<T>(task: &mut Option<Task<T>>) -> T {
    match task {
        Some(task) => task.await,
        None => std::future::pending().await,
    }
}
