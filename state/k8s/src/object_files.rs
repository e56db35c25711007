//! Keeps a directory equal to some Secrets and ConfigMaps. A volume would do the same, but up to a minute later.
//!
//! ```text
//!   volume of each object ──until its watch has answered──┐
//!   watch of each object ─────────────────────────────────┴─> a file for each key
//! ```
//! So a process starts with its files while the API server is down. An object that is deleted keeps its files, as in a
//! volume.

mod directory;

use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use runtime::Tasks;
use serde_json::Value;
use tokio::sync::{mpsc, watch as latest};

use self::directory::Files;
use crate::api_server::watch::{self, Update};
use crate::{ApiServerOptions, Connection, ConnectionError, WatchedKind};

/// The time between two looks at the volumes, and between two attempts to write.
const LOOK: Duration = Duration::from_secs(10);

/// Secrets and ConfigMaps that are kept as files
#[derive(Debug, Clone, Default, clap::Args)]
pub struct ObjectFiles {
    /// Objects whose keys are kept as files in --k8s-files-dir, each as secret/NAMESPACE/NAME or configmap/NAMESPACE/NAME.
    /// Changes arrive at once. The keys ca.crt of all of them are joined
    #[arg(long, value_name = "OBJECT,...", value_delimiter = ',', requires = "k8s_files_dir")]
    k8s_files: Vec<Object>,
    /// Directory for --k8s-files; other files in it are removed
    #[arg(long, value_name = "DIR")]
    k8s_files_dir: Option<PathBuf>,
    /// Directory with a volume for each of --k8s-files, by its name, which counts until the API server has answered
    #[arg(long, value_name = "DIR")]
    k8s_files_volumes: Option<PathBuf>,
}

/// Why the files cannot be kept.
#[derive(Debug, thiserror::Error)]
pub enum ObjectFilesError {
    /// The API server cannot be used.
    #[error("--k8s-files")]
    Connection(#[from] ConnectionError),
    /// The directory cannot be written.
    #[error("--k8s-files-dir: cannot write to {0}")]
    Write(PathBuf, #[source] std::io::Error),
}

#[derive(Debug, Clone)]
struct Object {
    is_secret: bool,
    namespace: String,
    name: String,
}

// === impl ObjectFiles ===

impl ObjectFiles {
    /// Writes the files that the volumes have, and starts the tasks that follow the objects.
    ///
    /// # Errors
    ///
    /// When there are no credentials, or the directory cannot be written.
    pub async fn start(&self, tasks: &Tasks, server: &ApiServerOptions) -> Result<(), ObjectFilesError> {
        let Some(target) = self.k8s_files_dir.clone().filter(|_| !self.k8s_files.is_empty()) else { return Ok(()) };
        let connection = Connection::open(server).await?;
        let (sender, mut watched) = latest::channel(vec![None; self.k8s_files.len()]);
        let (options, failed) = (self.clone(), target.clone());
        let write = move |watched: Vec<Option<Files>>| {
            let volume =
                |object: &Object| directory::read(&options.k8s_files_volumes.as_ref()?.join(&object.name)).ok();
            let each = options.k8s_files.iter().zip(watched).map(|(object, files)| files.or_else(|| volume(object)));
            let each: Vec<Option<Files>> = each.collect();
            directory::write(&target, &directory::join(each.iter().flatten()), each.iter().all(Option::is_some))
        };
        write(watched.borrow().clone()).map_err(|error| ObjectFilesError::Write(failed, error))?;
        for (index, object) in self.k8s_files.iter().cloned().enumerate() {
            let sender = sender.clone();
            let changed = move |files| sender.send_modify(|all| all[index] = Some(files));
            tasks.spawn("k8s-files-watch", object.follow(connection.clone(), changed));
        }
        tasks.spawn("k8s-files", async move {
            loop {
                tokio::select! {
                    Ok(()) = watched.changed() => {}
                    () = runtime::sleep(LOOK) => {}
                }
                let files = watched.borrow_and_update().clone();
                if let Err(error) = write(files) {
                    tracing::warn!(%error, "cannot write to --k8s-files-dir: the previous files stay in force");
                }
            }
        });
        Ok(())
    }
}

// === impl Object ===

impl Object {
    async fn follow(self, connection: Connection, changed: impl Fn(Files)) {
        let (sender, mut updates) = mpsc::channel(1);
        let kind = WatchedKind::one_of(self.is_secret, &self.namespace, &self.name);
        let take = async {
            while let Some(update) = updates.recv().await {
                match update {
                    Update::Changed { object, .. } => changed(self.files(&object)),
                    Update::Trouble { message: Some(message), .. } => tracing::warn!(object = self.name, "{message}"),
                    _ => {}
                }
            }
        };
        tokio::join!(watch::follow(connection, kind, sender), take);
    }

    fn files(&self, object: &Value) -> Files {
        let content = |text: &str| if self.is_secret { BASE64_STANDARD.decode(text).ok() } else { Some(text.into()) };
        let keys = object["data"].as_object().into_iter().flatten();
        keys.filter_map(|(name, value)| Some((name.clone(), content(value.as_str()?)?))).collect()
    }
}

impl FromStr for Object {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "-.".contains(c);
        let is_name = |name: &str| name.starts_with(char::is_alphanumeric) && name.chars().all(is_allowed);
        match text.split('/').collect::<Vec<_>>()[..] {
            [kind @ ("secret" | "configmap"), namespace, name] if is_name(namespace) && is_name(name) => {
                Ok(Self { is_secret: kind == "secret", namespace: namespace.to_owned(), name: name.to_owned() })
            }
            _ => Err("write secret/NAMESPACE/NAME or configmap/NAMESPACE/NAME"),
        }
    }
}
