//! `causeway apply`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, ensure};
use cli_support::output::{print, visible};
use k8s::{ParseOptions, Verdict};
use policy_check::{File, State};
use serde_json::Value;

use super::store::{MAX_BYTES, Options};
use super::{files, title};
use crate::commands::policy::object_lines;

/// Kinds that others refer to are written first.
const FIRST: [&str; 2] = ["Namespace/", "CiliumCIDRGroup/"];
/// After this time a difference is shown with more lines than necessary.
const DIFF_TIME: Duration = Duration::from_millis(200);

/// Writes nothing if an object is refused. Other kinds than those of the network are left out
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Manifest, or directory with manifests; - is standard input. May be given several times
    #[arg(long, short, required = true, value_name = "PATH")]
    filename: Vec<PathBuf>,
    /// Namespace of the objects that name none [default: default]
    #[arg(long, short)]
    namespace: Option<String>,
    /// Say what would change, and write nothing
    #[arg(long)]
    dry_run: bool,
    /// Show the lines that would change, and write nothing; exits with 1 if there are any
    #[arg(long)]
    diff: bool,
    #[command(flatten)]
    store: Options,
    #[command(flatten)]
    policy: k8s::PolicyOptions,
}

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    let files = files::read(&args.filename, args.namespace.as_deref())?;
    let store = args.store.open().await?;
    let mut policy = args.policy;
    // Only a remark depends on it, so a user who may not read it can still apply.
    policy.mesh_auth_mutual_enabled |=
        store.cluster_options().await.is_ok_and(|shared| shared.has_mutual_authentication());
    let options = ParseOptions { policy, ..ParseOptions::new(store.cluster.as_str()) };
    let objects = valid_objects(&files, &options)?;
    let (same, mut changed): (Vec<_>, Vec<_>) = objects.iter().partition(|(name, object)| store.has(name, object));
    changed.sort_by_key(|(name, _)| !FIRST.iter().any(|kind| name.starts_with(kind)));
    if args.diff {
        for (name, object) in &changed {
            print(&difference(name, store.objects.get(*name), object)?)?;
        }
        return Ok(if changed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE });
    }
    if let Some(loss) = store.nodes_behind().await?.without_applied_objects() {
        eprintln!("warning: {loss}. Finish the upgrade, or copy the files to /etc/causeway/manifests there");
        eprintln!("warning: on a host that has gone back to 0.2.0, no file replaces an object that was applied before");
    }
    let dry = if args.dry_run { " (dry run)" } else { "" };
    let mut said: String = same.iter().map(|(name, _)| format!("{} unchanged{dry}\n", title(name))).collect();
    let mut say = |index: usize| {
        let name = changed[index].0;
        said += &format!(
            "{} {}{dry}\n",
            title(name),
            if store.objects.contains_key(name) { "configured" } else { "created" }
        );
    };
    let written = if args.dry_run {
        (0..changed.len()).for_each(say);
        Ok(())
    } else {
        let changes: Vec<_> = changed.iter().map(|(name, object)| (name.as_str(), Some(*object))).collect();
        store.write(&changes, &mut say).await
    };
    print(&said)?;
    written.map(|()| ExitCode::SUCCESS)
}

/// The objects by their names in the store; of two with one name, the last. Prints what is not in force as it is written.
fn valid_objects(files: &[File], options: &ParseOptions) -> Result<BTreeMap<String, Value>> {
    let states = policy_check::validate(files, options);
    for object in states.iter().filter(|object| object.state != State::InForce || !object.remarks.is_empty()) {
        eprint!("{}", object_lines(object));
    }
    let refused = states.iter().filter(|object| object.state == State::Refused).count();
    ensure!(refused == 0, "nothing was applied: correct what is refused above");
    let mut objects = BTreeMap::new();
    for document in files::documents(files) {
        if let (Some(key), Verdict::Taken(..)) = k8s::parse(document, options) {
            let object = k8s::applied_form(&document.value);
            ensure!(
                object.to_string().len() <= MAX_BYTES,
                "nothing was applied: {key} in {} is larger than 1 MiB as JSON; split it",
                document.file
            );
            if objects.insert(k8s::applied_name(&object), object).is_some() {
                eprintln!(
                    "warning: {}",
                    visible(&format!("{key} is given twice; {}:{} counts", document.file, document.line))
                );
            }
        }
    }
    ensure!(!objects.is_empty(), "there is no object to apply");
    Ok(objects)
}

fn difference(name: &str, before: Option<&Value>, after: &Value) -> Result<String> {
    let (before, after) = (before.map(runtime::yaml::to_string).transpose()?, runtime::yaml::to_string(after)?);
    let before = before.unwrap_or_default();
    let lines = similar::TextDiff::configure().timeout(DIFF_TIME).diff_lines(&before, &after);
    Ok(lines.unified_diff().header(&format!("store/{name}"), &format!("files/{name}")).to_string())
}
