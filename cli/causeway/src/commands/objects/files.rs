//! Reads the objects that `-f` names.

use std::path::PathBuf;

use anyhow::{Result, bail};
use policy_check::File;
use serde_json::Value;

/// Reads files and directories. With `namespace`, objects that have none get it.
pub(super) fn read(paths: &[PathBuf], namespace: Option<&str>) -> Result<Vec<File>> {
    let mut files: Vec<File> = paths.iter().flat_map(|path| k8s::read_path(path)).collect();
    let Some(namespace) = namespace else { return Ok(files) };
    for document in files.iter_mut().flat_map(|(_, reading)| reading).flat_map(|reading| &mut reading.documents) {
        let is_namespaced = document.value["kind"].as_str().is_some_and(k8s::is_namespaced);
        let metadata = document.value.get_mut("metadata").and_then(Value::as_object_mut);
        let Some(metadata) = metadata.filter(|_| is_namespaced) else { continue };
        match metadata.get("namespace").and_then(Value::as_str).filter(|own| !own.is_empty()) {
            Some(own) if own != namespace => bail!(
                "{}:{}: its namespace is {own:?}, and --namespace is {namespace:?}: leave one out",
                document.file,
                document.line
            ),
            _ => drop(metadata.insert("namespace".to_owned(), namespace.into())),
        }
    }
    Ok(files)
}

pub(super) fn documents(files: &[File]) -> impl Iterator<Item = &k8s::Document> {
    files.iter().flat_map(|(_, reading)| reading).flat_map(|reading| &reading.documents)
}
