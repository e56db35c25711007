//! `causeway delete`.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Result, bail, ensure};
use cli_support::output::print;

use super::store::Options;
use super::{files, name_in_store, title};

/// Deletes nothing if one of the objects is not in the store. A Namespace's objects stay when it is deleted
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Kind, such as service or cnp
    #[arg(value_parser = k8s::kind_named, required_unless_present = "filename", requires = "names")]
    kind: Option<&'static str>,
    /// Names of the objects
    names: Vec<String>,
    /// Delete the objects of this manifest or directory; - is standard input. May be given several times
    #[arg(long, short, value_name = "PATH", conflicts_with = "kind")]
    filename: Vec<PathBuf>,
    /// Namespace of the objects [default: default]
    #[arg(long, short)]
    namespace: Option<String>,
    /// Leave out objects that are not in the store
    #[arg(long)]
    ignore_not_found: bool,
    /// Also delete objects that are not in the store, and that agents have kept
    #[arg(long, conflicts_with = "ignore_not_found")]
    force: bool,
    #[command(flatten)]
    store: Options,
}

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    let mut names = args.names()?;
    let store = args.store.open().await?;
    let missing = names.iter().find(|name| !store.objects.contains_key(*name));
    if let Some(name) = missing.filter(|_| !args.ignore_not_found && !args.force) {
        bail!(
            "nothing was deleted: the store has no {}. `causeway get` lists its objects; to delete one of a directory, \
             remove its file, and for one that only hosts have kept, add --force",
            title(name)
        );
    }
    names.retain(|name| args.force || store.objects.contains_key(name));
    if let Some(loss) = store.nodes_behind().await?.without_applied_objects() {
        eprintln!("warning: {loss}. On a host that has gone back to 0.2.0, a deleted object stays in force");
    }
    let changes: Vec<_> = names.iter().map(|name| (name.as_str(), None)).collect();
    let mut said = String::new();
    let written = store.write(&changes, |index| said += &format!("{} deleted\n", title(changes[index].0))).await;
    print(&said)?;
    written?;
    store.forget_old_deletes().await.map(|()| ExitCode::SUCCESS)
}

impl Args {
    fn names(&self) -> Result<BTreeSet<String>> {
        let namespace = self.namespace.as_deref();
        if let Some(kind) = self.kind {
            return Ok(self.names.iter().map(|name| name_in_store(kind, namespace, name)).collect());
        }
        let files = files::read(&self.filename, namespace)?;
        for (file, reading) in &files {
            match reading.as_ref().map(|reading| reading.unreadable.first()) {
                Ok(None) => {}
                Ok(Some(part)) => bail!("nothing was deleted: {file}:{}: {}", part.line, part.why),
                Err(why) => bail!("nothing was deleted: {file}: {why}"),
            }
        }
        let options = k8s::ParseOptions::new(model::ClusterName::DEFAULT);
        let keys = files::documents(&files).filter_map(|document| k8s::parse(document, &options).0);
        let names: BTreeSet<_> = keys.map(|key| name_in_store(key.kind, Some(&key.namespace), &key.name)).collect();
        ensure!(!names.is_empty(), "there is no object to delete");
        Ok(names)
    }
}
