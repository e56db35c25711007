//! What a host's agent really runs with. Its unit may set options too, and those win over the files.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use bootstrap::Layout;
use cli_support::output::visible;
use model::Defaults;

use super::options_file::is_taken;
use crate::commands::defaults::changes::Options;
use crate::commands::host::Host;

#[derive(Default)]
pub(super) struct RunningAgent {
    options: Options,
    /// Where each option that is set comes from.
    origins: BTreeMap<String, String>,
    /// The files that the preparation can change.
    files: Vec<PathBuf>,
}

impl RunningAgent {
    /// `None` if it does not answer.
    pub(super) async fn ask(host: &Host) -> Option<Self> {
        let layout = host.layout();
        let options = host.options_of_agent().await.ok()?;
        let origins = host.origins_of_options().await.ok()?;
        let files = [layout.cluster(), layout.process("agent")].iter().map(|file| resolved(file)).collect();
        Some(Self { options, origins, files })
    }

    /// What it has after a restart, if the files have these options.
    pub(super) fn options_with(&self, of_files: BTreeMap<String, String>) -> Options {
        let mut options = self.options.clone();
        if !self.is_set_elsewhere("devices") {
            // It shows the devices that it has found as if they were given.
            options.0.remove("devices");
        }
        options.0.extend(of_files.into_iter().filter(|(name, _)| !self.is_set_elsewhere(name)));
        options
    }

    /// Whether it has the defaults of `target`, and no option that `target` lacks.
    pub(super) fn is_prepared(&self, target: Defaults) -> bool {
        self.options.get("defaults-of") == target.to_string() && self.lacking(target).next().is_none()
    }

    /// Fails if it has an option that `target` lacks, and that no change of the files takes from it.
    pub(super) fn check_unit(&self, target: Defaults, layout: &Layout) -> Result<()> {
        let elsewhere = self.lacking(target).filter(|name| self.is_set_elsewhere(name));
        let named: Vec<String> = elsewhere.map(|name| format!("{name} from {}", self.origins[name])).collect();
        ensure!(
            named.is_empty(),
            "the agent runs with {}. {target} lacks that, and this command can turn it off only in {}: remove it where it is, set \
             it in that file, and restart the agent",
            visible(&named.join(", ")),
            layout.process("agent").display()
        );
        Ok(())
    }

    /// Fails if its unit gives it another directory than the files do. The preparation would miss its applied objects.
    pub(super) fn check_lib_dir(&self, layout: &Layout) -> Result<()> {
        let used = self.options.get("lib-dir");
        ensure!(
            used.is_empty() || resolved(Path::new(used)) == resolved(&bootstrap::lib_dir(layout)?),
            "the agent runs with lib-dir {}: set that in {} too",
            visible(used),
            layout.process("agent").display()
        );
        Ok(())
    }

    fn lacking(&self, target: Defaults) -> impl Iterator<Item = &str> {
        self.origins.keys().map(String::as_str).filter(move |name| !is_taken(target, name, self.options.get(name)))
    }

    fn is_set_elsewhere(&self, name: &str) -> bool {
        let Some(origin) = self.origins.get(name) else { return false };
        !origin.rsplit_once(':').is_some_and(|(file, _line)| self.files.contains(&resolved(Path::new(file))))
    }
}

fn resolved(path: &Path) -> PathBuf {
    path.canonicalize().unwrap_or_else(|_| path.to_owned())
}
