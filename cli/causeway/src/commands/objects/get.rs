//! `causeway get`.

use std::process::ExitCode;

use anyhow::{Result, ensure};
use cli_support::output::{Form, Output, columns, print, width};
use serde_json::{Value, json};

use super::store::Options;
use super::{DEFAULT_NAMESPACE, name_in_store, title};

/// Shows what `causeway apply` has written, not the files of hosts' directories
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Kind, such as services or cnp [default: all kinds, in all namespaces]
    #[arg(value_parser = k8s::kind_named)]
    kind: Option<&'static str>,
    /// Only the object of this name
    name: Option<String>,
    /// Only objects of this namespace [default: default, if a kind is given]
    #[arg(long, short)]
    namespace: Option<String>,
    /// Objects of all namespaces
    #[arg(long, short = 'A', conflicts_with_all = ["namespace", "name"])]
    all_namespaces: bool,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    store: Options,
}

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    let store = args.store.open().await?;
    let wanted =
        args.kind.zip(args.name.as_deref()).map(|(kind, name)| name_in_store(kind, args.namespace.as_deref(), name));
    let is_wanted = |name: &str| wanted.as_ref().map_or_else(|| args.selects(name), |wanted| wanted == name);
    let found: Vec<(&String, &Value)> = store.objects.iter().filter(|(name, _)| is_wanted(name)).collect();
    if let Some(name) = &wanted {
        ensure!(!found.is_empty(), "the store has no {}: `causeway get` lists all objects", title(name));
    }
    for (name, _) in found.iter().filter(|(_, object)| !object.is_object()) {
        eprintln!("warning: the value of {} is damaged: apply it again", title(name));
    }
    let objects: Vec<&Value> = found.iter().map(|(_, object)| *object).filter(|object| object.is_object()).collect();
    match (args.output.output, &objects[..]) {
        (Form::Table, _) => {
            let rows = found.iter().map(|(name, _)| parts(name).map(str::to_owned).to_vec());
            print(&columns(&["KIND", "NAMESPACE", "NAME"], rows, width()))?;
        }
        (_, [object]) if wanted.is_some() => args.output.value(object)?,
        _ => args.output.value(&json!({"apiVersion": "v1", "kind": "List", "items": objects}))?,
    }
    Ok(ExitCode::SUCCESS)
}

impl Args {
    fn selects(&self, name: &str) -> bool {
        let [kind, namespace, _] = parts(name);
        let default = (self.kind.is_some() && !self.all_namespaces).then_some(DEFAULT_NAMESPACE);
        let is_in = |wanted| wanted == namespace || (self.kind.is_some() && namespace.is_empty());
        self.kind.is_none_or(|wanted| wanted == kind) && self.namespace.as_deref().or(default).is_none_or(is_in)
    }
}

/// Kind, namespace and name.
fn parts(name_in_store: &str) -> [&str; 3] {
    let (kind, rest) = name_in_store.split_once('/').unwrap_or(("", name_in_store));
    let (namespace, name) = rest.split_once('/').unwrap_or(("", rest));
    [kind, namespace, name]
}
