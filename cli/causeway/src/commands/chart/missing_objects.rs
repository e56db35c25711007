//! Creates objects that the release does not own: CRDs that `helm template` has left out, and pools of pod addresses.
//!
//! An object that exists is left as it is.

use std::time::Duration;

use anyhow::{Context, Result};
use cli_support::output::print;
use k8s::{Connection, RequestError};
use serde::Deserialize;
use serde_json::Value;

/// How often, and at which interval, to try an object of an unknown kind. A new CRD is served within seconds.
const TRIES: (u32, Duration) = (60, Duration::from_millis(500));

#[derive(Deserialize)]
struct Wanted {
    path: String,
    object: Value,
}

pub(super) async fn create(connection: &Connection, namespace: &str, name: &str) -> Result<()> {
    let read = || format!("read the key objects.json of ConfigMap {namespace}/{name}");
    let map = connection.get(&format!("/api/v1/namespaces/{namespace}/configmaps/{name}")).await.with_context(read)?;
    let map = map.context("there is no such ConfigMap").with_context(read)?;
    let objects = map["data"]["objects.json"].as_str().unwrap_or_default();
    for Wanted { path, object } in serde_json::from_str::<Vec<Wanted>>(objects).with_context(read)? {
        let mut tries = 1;
        let outcome = loop {
            match connection.create(&path, &object).await {
                Ok(_) => break "created",
                Err(RequestError::Conflict(_)) => break "exists",
                Err(RequestError::NotFound(_)) if tries < TRIES.0 => tries += 1,
                Err(error) => return Err(error).with_context(|| format!("create {path}")),
            }
            runtime::sleep(TRIES.1).await;
        };
        print(&format!("{path}: {outcome}\n"))?;
    }
    Ok(())
}
