//! Gives the contexts of TLS in a CiliumEnvoyConfig their Secrets.
//!
//! Envoy builds a context when the last of its secrets arrives, and refuses that one, whichever is bad. So a context with several
//! gets copies, which only contexts with the very same ones share, and a wrong blame reaches no other.

use model::EnvoyConfig;
use serde_json::{Value, json};
use xds::Fields;

use super::Translation;
use crate::resource::{Kind, digest};

/// The secrets of a context that has several.
pub(super) struct Group {
    /// It stays when one is renewed.
    pub(super) name: String,
    /// It changes with each, so that Envoy judges all anew.
    pub(super) version: String,
}

/// Where a context names a secret.
struct Reference<'a> {
    config: &'a mut Value,
    is_certificate: bool,
}

impl Translation<'_> {
    /// Takes a `CommonTlsContext`, and all resources of its object. Returns whether all its secrets are there.
    pub(super) fn localise_secrets(&mut self, object: &EnvoyConfig, all: &[Value], context: &mut Fields) -> bool {
        let references = references_in(context);
        let certificates = references.iter().filter(|reference| reference.is_certificate).count();
        let names: Vec<String> = references.iter().map(Reference::name).collect();
        self.group = (names.len() > 1).then(|| self.group_of(object, all, &names));
        let mut are_there = true;
        for (Reference { config, is_certificate }, name) in references.into_iter().zip(&names) {
            let found = match inline_secret(all, name) {
                Some(secret) => self.inline_secret(name, secret),
                None => xds::secret_of(name, &object.name.namespace).ok().and_then(|name| {
                    let found = self.tls_secret(&object.name, &name, is_certificate);
                    let has_others = is_certificate && certificates > 1;
                    if found.is_none() && has_others { self.stand_in(&object.name, &name) } else { found }
                }),
            };
            are_there &= found.is_some();
            // The other chains of a listener must not wait for ever for a Secret that Envoy refuses.
            let source = json!({"ads": {}, "initial_fetch_timeout": "1s"});
            *config = json!({"name": found.unwrap_or("missing".into()), "sds_config": source});
        }
        self.group = None;
        are_there
    }

    fn group_of(&self, object: &EnvoyConfig, all: &[Value], names: &[String]) -> Group {
        let stored = |name: &str| {
            let name = xds::secret_of(name, &object.name.namespace).ok()?;
            let secret = self.secrets.get(&self.settings.secret_copies.source_of(&object.name, &name))?;
            Some(secret.data.iter().flatten().map(|(_, value)| digest(value)).collect())
        };
        let content = |name: &String| match inline_secret(all, name) {
            Some(secret) => digest(secret.to_string()),
            None => stored(name).unwrap_or_default(),
        };
        Group { name: digest(format!("{names:?}")), version: digest(names.iter().map(content).collect::<String>()) }
    }
}

impl Reference<'_> {
    fn name(&self) -> String {
        self.config["name"].as_str().unwrap_or_default().to_owned()
    }
}

fn references_in(context: &mut Fields) -> Vec<Reference<'_>> {
    let mut references = Vec::new();
    for (field, value) in context {
        match (field.as_str(), value) {
            ("tls_certificate_sds_secret_configs", Value::Array(configs)) => {
                references.extend(configs.iter_mut().map(|config| Reference { config, is_certificate: true }));
            }
            ("validation_context_sds_secret_config", config) => {
                references.push(Reference { config, is_certificate: false });
            }
            ("combined_validation_context", Value::Object(inner)) => references.extend(references_in(inner)),
            _ => {}
        }
    }
    references
}

fn inline_secret<'a>(all: &'a [Value], name: &str) -> Option<&'a Value> {
    all.iter().find(|resource| Kind::of(resource) == Some(Kind::Secret) && resource["name"] == name)
}
