//! The writes that make the API server's objects equal to the wanted ones.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use gateway::MANAGED_BY;
use k8s::Observed;
use k8s::write::{Action, Write, object};
use model::{Ingress, SecretCopies, SecretName};
use serde_json::{Map, Value, json};
use statedb::Snapshot;
use tables::{RoutingObject, Secret};

/// Shows that a field has been removed from the wanted object.
const CHECKSUM: &str = "causeway/checksum";
/// Nothing else of a Secret is copied.
const KEYS: [&str; 3] = ["tls.crt", "tls.key", "ca.crt"];

/// Each original with its copy. Those `of_gateways` are copied before a configuration names them.
pub(super) fn copied_secrets(
    given: &Snapshot<RoutingObject>,
    of_gateways: &BTreeSet<SecretName>,
    copies: &SecretCopies,
) -> BTreeSet<(SecretName, SecretName)> {
    let configs = given.iter().filter_map(|row| row.config());
    let named = configs.flat_map(|it| it.secrets.iter().map(|name| (name.clone(), copies.source_of(&it.name, name))));
    let early =
        copies.of_gateways.iter().flat_map(|to| of_gateways.iter().map(|name| (name.clone(), name.copy_in(to))));
    named.chain(early).filter(|(original, copy)| original != copy).collect()
}

/// By path. `None` stands for a copy that stays as it is, because its original cannot be read now.
pub(super) fn secret_copies<'a>(
    names: &'a BTreeSet<(SecretName, SecretName)>,
    known: &'a Snapshot<Secret>,
) -> impl Iterator<Item = (String, Option<Arc<Value>>)> {
    names.iter().filter_map(move |(name, to)| {
        let metadata = json!({"namespace": *to.namespace, "name": *to.name, "labels": {MANAGED_BY.0: MANAGED_BY.1}});
        let mut copy = json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata});
        let path = object::path(&copy);
        match known.get(name).map(|row| &row.data) {
            Some(Ok(data)) => {
                let value = |key: &str| Some((key.to_owned(), BASE64_STANDARD.encode(data.get(key)?).into()));
                object::set_field(&mut copy, "data", KEYS.into_iter().filter_map(value).collect::<Map<_, _>>().into());
                Some((path, Some(copy.into())))
            }
            Some(Err(why)) if why == k8s::NO_SUCH_SECRET => None,
            _ => Some((path, None)),
        }
    })
}

/// `given` has the Ingresses that are valid. `settled` has, by path, what has been found as wanted and has not changed since.
pub(super) fn writes(
    wanted: BTreeMap<String, Option<Arc<Value>>>,
    settled: &mut BTreeMap<String, Arc<Value>>,
    there: &Snapshot<Observed>,
    given: &Snapshot<RoutingObject>,
) -> Vec<Write> {
    // A mistake in an Ingress must not cost it its load balancer, also after a restart of the operator.
    let has_refused_owner = |object: &Value| {
        let owner = Some(&object["metadata"]["ownerReferences"][0]).filter(|owner| owner["kind"] == Ingress::KIND)?;
        let (namespace, owner) = (object["metadata"]["namespace"].as_str()?, owner["name"].as_str()?);
        let ingress = there.get(&(Ingress::KIND, format!("{namespace}/{owner}").into()))?;
        Some(
            k8s::ingress_class(&ingress.object) == Some(Ingress::CLASS)
                && given.get(&(Ingress::KIND, namespace.into(), owner.into())).is_none(),
        )
    };
    let is_left_over = |row: &Observed| {
        row.kind != Ingress::KIND
            && row.object["metadata"]["labels"][MANAGED_BY.0] == MANAGED_BY.1
            && !wanted.contains_key(&row.subject)
            && has_refused_owner(&row.object) != Some(true)
    };
    let mut writes: Vec<Write> =
        there.iter().filter(|row| is_left_over(row)).map(|row| object::delete(&row.object)).collect();
    settled.retain(|path, body| wanted.get(path).and_then(Option::as_ref) == Some(body));
    for (path, original) in wanted.into_iter().filter_map(|(path, body)| Some((path, body?))) {
        if settled.contains_key(&path) {
            continue;
        }
        let mut body = Value::clone(&original);
        body["metadata"]["annotations"][CHECKSUM] = k8s::short_hash(&body.to_string()).into();
        let is_there = there.by("subject", path.as_str()).any(|row| contains(&row.object, &body));
        match is_there {
            true => drop(settled.insert(path, original)),
            false => writes.push(Write { path: path.into(), action: Action::Apply, body }),
        }
    }
    writes
}

/// Holds back the objects of Gateways that name a certificate whose copy is still to be made. Agents would refuse TLS meanwhile.
pub(super) fn wait_for_copies(
    due: &mut Vec<Write>,
    copied: &BTreeSet<(SecretName, SecretName)>,
    there: &Snapshot<Observed>,
) {
    let is_due = |copy: &SecretName| {
        let path = format!("/api/v1/namespaces/{}/secrets/{}", copy.namespace, copy.name);
        there.get(&("Secret", copy.to_string().into())).is_none() && due.iter().any(|write| *write.path == path)
    };
    let names: Vec<_> =
        copied.iter().filter(|(_, copy)| is_due(copy)).map(|(original, _)| format!("\"{original}\"")).collect();
    due.retain(|write| {
        let is_of_gateway = !names.is_empty() && write.body["metadata"]["annotations"][gateway::api::OWNER].is_string();
        let text = if is_of_gateway { write.body["spec"]["resources"][0].to_string() } else { String::new() };
        !names.iter().any(|name| text.contains(name))
    });
}

/// The API server and other controllers add fields.
fn contains(whole: &Value, part: &Value) -> bool {
    match (whole, part) {
        (Value::Object(_), Value::Object(fields)) => fields.iter().all(|(field, inner)| contains(&whole[field], inner)),
        (Value::Array(all), Value::Array(items)) => {
            all.len() == items.len() && all.iter().zip(items).all(|(one, item)| contains(one, item))
        }
        _ => whole == part,
    }
}
