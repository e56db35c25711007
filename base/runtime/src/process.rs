//! What every process has: owned tasks, readiness, metrics, an HTTP server for both, and one way to shut down.

use std::io;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::time::Duration;

use prometheus::Registry;

use crate::{AdminError, AdminPages, LogError, LogOptions, Readiness, Stopped, Tasks, admin, logging, terminated};

/// Time limit for tasks to stop. It is shorter than the time that systemd and Kubernetes give a process.
const GRACE: Duration = Duration::from_secs(5);

/// A running process. Clones refer to the same one.
#[derive(Clone, Default)]
pub struct Process {
    /// The process's tasks. If one of them dies, the process ends.
    pub tasks: Tasks,
    /// The conditions for being ready.
    pub readiness: Readiness,
    /// Its metrics.
    pub registry: Registry,
}

// === impl Process ===

impl Process {
    /// Starts logging; `ids` appear on every line.
    ///
    /// # Errors
    ///
    /// When a log option is invalid.
    pub fn start(log: &LogOptions, ids: &[(&'static str, String)]) -> Result<Self, LogError> {
        logging::init(log, ids)?;
        Ok(Self::default())
    }

    /// Serves `/healthz`, `/readyz` and `/metrics` on `address` until the process ends; returns the bound address.
    ///
    /// # Errors
    ///
    /// When the address cannot be bound.
    pub async fn serve_admin(&self, address: SocketAddr, pages: AdminPages) -> Result<SocketAddr, AdminError> {
        admin::serve(&self.tasks, address, self.readiness.clone(), self.registry.clone(), pages).await
    }

    /// Waits until SIGTERM or SIGINT arrives or a task dies, then stops the tasks.
    ///
    /// # Errors
    ///
    /// When the signal handlers cannot be installed.
    pub async fn until_end(&self) -> io::Result<ExitCode> {
        self.until_end_or(std::future::pending()).await
    }

    /// Like [`Self::until_end`], but also ends when `broken` returns the reason why the process cannot continue.
    ///
    /// # Errors
    ///
    /// See [`Self::until_end`].
    pub async fn until_end_or(&self, broken: impl Future<Output = &'static str>) -> io::Result<ExitCode> {
        let code = tokio::select! {
            signal = terminated() => {
                tracing::info!(signal = signal?, "stopping");
                ExitCode::SUCCESS
            }
            task = self.tasks.died() => {
                tracing::error!(task, "a task has failed: stopping");
                ExitCode::FAILURE
            }
            why = broken => {
                tracing::error!(why, "stopping");
                ExitCode::FAILURE
            }
        };
        if let Stopped::Aborted(tasks) = self.tasks.stop(GRACE).await {
            tracing::warn!(tasks = tasks.join(", "), "tasks did not stop in time");
        }
        Ok(code)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_dead_task_ends_the_process_and_its_other_tasks() {
        let process = Process::default();
        let (alive, mut ended) = tokio::sync::mpsc::channel::<()>(1);
        process.tasks.spawn("other", async move {
            let _alive = alive;
            std::future::pending().await
        });
        process.tasks.spawn("dies", std::future::ready(()));
        assert_eq!(process.until_end().await.unwrap(), ExitCode::FAILURE);
        assert_eq!(ended.recv().await, None);
    }
}
