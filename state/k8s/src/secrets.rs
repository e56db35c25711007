//! Reads the Secrets that are asked for, and no others: from the API server one by one, so that rights for their names are enough.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use data_encoding::BASE64;
use model::SecretName;
use runtime::DirectoryWatch;
use serde_json::Value;
use statedb::Writer;
use tables::Secret;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use crate::api_server::watch::{self as api, Update};
use crate::api_server::{Connection, WatchedKind};
use crate::last_valid::name_of;
use crate::{Source, read_path};

/// Why there is no data, if the Secret does not exist.
pub const NO_SUCH_SECRET: &str = "there is none";

type Wanted = watch::Receiver<BTreeSet<SecretName>>;

/// Keeps a row for each wanted Secret, from when it is known whether it exists. Runs until the future is dropped.
pub async fn follow_secrets(source: Source, wanted: Wanted, table: Writer<Secret>) {
    // The journal has no Secrets. Without a row, Envoy and BGP go on with what they have; with an error they would not.
    let announced = table.announce("k8s");
    source.listed().await;
    announced.done();
    match source {
        Source::ApiServer(server) => follow_secrets_at(server.connection, wanted, table).await,
        Source::Manifests(manifests) => from_directory(manifests.directory, wanted, table).await,
    }
    std::future::pending().await
}

/// The same for an API server. It ends with the sender of `wanted`.
pub async fn follow_secrets_at(connection: Connection, wanted: Wanted, table: Writer<Secret>) {
    follow_named(connection, true, wanted, table).await;
}

/// The same for ConfigMaps.
pub async fn follow_config_maps(connection: Connection, wanted: Wanted, table: Writer<Secret>) {
    follow_named(connection, false, wanted, table).await;
}

async fn follow_named(connection: Connection, are_secrets: bool, mut wanted: Wanted, table: Writer<Secret>) {
    let (mut tasks, mut by_name) = (JoinSet::new(), BTreeMap::<SecretName, tokio::task::AbortHandle>::new());
    loop {
        let names = wanted.borrow_and_update().clone();
        by_name.extract_if(.., |name, _| !names.contains(name)).for_each(|(_, task)| task.abort());
        table.write(|txn| txn.retain(|row| names.contains(&row.name)));
        for name in names {
            by_name
                .entry(name.clone())
                .or_insert_with(|| tasks.spawn(follow_one(connection.clone(), are_secrets, name, table.clone())));
        }
        while tasks.try_join_next().is_some() {}
        if wanted.changed().await.is_err() {
            return;
        }
    }
}

async fn follow_one(connection: Connection, is_secret: bool, name: SecretName, table: Writer<Secret>) {
    let (sender, mut updates) = mpsc::channel(1);
    let write = async {
        let mut known = None;
        while let Some(update) = updates.recv().await {
            let data = match update {
                Update::Changed { object, .. } => known.insert(data(&object)).clone(),
                Update::Deleted { .. } => known.insert(Err(NO_SUCH_SECRET.to_owned())).clone(),
                Update::Listed(_) => known.get_or_insert(Err(NO_SUCH_SECRET.to_owned())).clone(),
                // What was read stays in force while the API server does not answer.
                Update::Trouble { message: Some(message), .. } if known.is_none() => Err(message),
                Update::Trouble { .. } => continue,
            };
            table.upsert(Secret { name: name.clone(), data });
        }
    };
    tokio::join!(api::follow(connection, WatchedKind::one_of(is_secret, &name.namespace, &name.name), sender), write);
}

async fn from_directory(directory: Option<PathBuf>, mut wanted: Wanted, table: Writer<Secret>) {
    if wanted.wait_for(|names| !names.is_empty()).await.is_err() {
        return;
    }
    let mut watch = directory.as_deref().map(DirectoryWatch::tree);
    loop {
        watch.iter_mut().for_each(DirectoryWatch::begin);
        let names = wanted.borrow_and_update().clone();
        let directory = directory.clone().filter(|_| !names.is_empty());
        let files = tokio::task::spawn_blocking(move || directory.as_deref().map(read_path).unwrap_or_default());
        let files = files.await.unwrap_or_default();
        let is_whole = files.iter().all(|(_, reading)| reading.as_ref().is_ok_and(|it| it.unreadable.is_empty()));
        let objects =
            files.iter().filter_map(|(_, reading)| reading.as_ref().ok()).flat_map(|reading| &reading.documents);
        let found: BTreeMap<_, _> = objects.map(|document| (name_of(&document.value), &document.value)).collect();
        let known = table.reader().snapshot();
        table.write(|txn| {
            txn.retain(|row| names.contains(&row.name));
            for name in names.iter().cloned() {
                match found.get(&["Secret", &*name.namespace, &*name.name]).copied() {
                    Some(object) => drop(txn.upsert(Secret { name, data: data(object) })),
                    // It may be in the file that cannot be read.
                    None if !is_whole && known.get(&name).is_some() => {}
                    None => {
                        txn.upsert(Secret { name, data: Err(format!("{NO_SUCH_SECRET} in --k8s-manifests")) });
                    }
                }
            }
        });
        tokio::select! {
            changed = wanted.changed() => if changed.is_err() { return },
            Some(_) = async { Some(watch.as_mut()?.changed().await) } => {}
        }
    }
}

/// No error has a value in it.
fn data(object: &Value) -> Result<BTreeMap<String, Vec<u8>>, String> {
    let mut data = BTreeMap::new();
    for (field, is_encoded) in [("data", object["kind"] != "ConfigMap"), ("stringData", false)] {
        for (key, value) in object[field].as_object().into_iter().flatten() {
            let text = value.as_str().ok_or_else(|| format!("{field}.{key} is no string"))?;
            let bytes = match is_encoded {
                true => BASE64
                    .decode(text.replace(['\n', '\r'], "").as_bytes())
                    .map_err(|_| format!("data.{key} is not in base64"))?,
                false => text.into(),
            };
            data.insert(key.clone(), bytes);
        }
    }
    Ok(data)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn string_data_wins_and_errors_have_no_values() {
        let data = super::data(&json!({"data": {"a": "YQ==\n", "b": "YQ=="}, "stringData": {"b": "text"}})).unwrap();
        assert_eq!((&*data["a"], &*data["b"]), (&b"a"[..], &b"text"[..]));
        assert_eq!(super::data(&json!({"data": {"key": "hunter2"}})).unwrap_err(), "data.key is not in base64");
    }
}
