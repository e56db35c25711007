//! Turns Secrets into what Envoy needs to end TLS and to begin it.

use std::sync::LazyLock;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use certificates::authority::{Authority, CertifiedKey};
use certificates::{CertificateError, Purpose};
use model::{EnvoyConfigName, SecretName, TlsSecret};
use serde_json::{Value, json};
use xds::MAX_CHAIN_BYTES;

use super::{Translation, clusters, filter};
use crate::bootstrap::from_agent;
use crate::resource::{Kind, Resource, digest};

const CA: &str = "ca.crt";
/// Envoy adds no longer value to a request.
const MAX_HEADER_BYTES: usize = 16_384;
/// Each use of a certificate takes about 150 bytes for each.
const MAX_NAMES: usize = 250;

/// No client trusts it, and none asks for its name.
static STAND_IN: LazyLock<Option<CertifiedKey>> = LazyLock::new(|| {
    const NAME: &str = "unusable-secret.invalid";
    let (authority, _) = Authority::create(NAME).ok()?;
    authority.issue(NAME, &[NAME.to_owned()], Purpose::Server).ok()
});

impl Translation<'_> {
    /// The socket of a chain that ends TLS. Clients need a certificate only if the rule names a key for their authority: many
    /// Secrets have a `ca.crt` that is not meant for this.
    pub(super) fn terminating(&mut self, tls: &TlsSecret, offers_http2: bool) -> Option<Value> {
        let mut common = json!({"tls_certificate_sds_secret_configs": [self.certificate(tls)?]});
        if tls.trusted_ca.is_some() {
            common["validation_context_sds_secret_config"] = self.authority(tls)?;
        }
        if offers_http2 {
            common["alpn_protocols"] = json!(["h2", "http/1.1"]);
        }
        let context = json!({"common_tls_context": common, "require_client_certificate": tls.trusted_ca.is_some()});
        Some(filter("extensions.transport_sockets.tls.v3.DownstreamTlsContext", context))
    }

    /// The name of the cluster for a rule. Likewise, Envoy shows a certificate only if the rule names its key.
    pub(super) fn cluster(&mut self, originating: Option<&TlsSecret>) -> Option<String> {
        let Some(tls) = originating else { return Some(clusters::PLAIN.to_owned()) };
        let counted = self.referenced_bytes;
        let versions = json!({"tls_maximum_protocol_version": "TLSv1_3"});
        let mut common = json!({"validation_context_sds_secret_config": self.authority(tls)?, "tls_params": versions});
        if tls.certificate.is_some() || tls.private_key.is_some() {
            common["tls_certificate_sds_secret_configs"] = json!([self.certificate(tls)?]);
        }
        let name = format!("{}/to/{}", self.name, digest(common.to_string()));
        // Rules with the same Secret share the cluster.
        if self.resources.iter().any(|known| known.key.1 == name) {
            self.referenced_bytes = counted;
            return Some(name);
        }
        // A session of one server must not stand in for the certificate of another.
        let context = json!({"common_tls_context": common, "max_session_keys": 0});
        self.referenced_bytes += xds::memory_of_cluster(&context, &|_| None);
        self.add(clusters::with_tls(&name, filter("extensions.transport_sockets.tls.v3.UpstreamTlsContext", context)));
        Some(name)
    }

    /// The name of the resource for a Secret that a CiliumEnvoyConfig names.
    pub(super) fn tls_secret(
        &mut self,
        config: &EnvoyConfigName,
        name: &SecretName,
        is_certificate: bool,
    ) -> Option<Value> {
        let secret = self.settings.secret_copies.source_of(config, name);
        let tls = TlsSecret { secret, certificate: None, private_key: None, trusted_ca: None };
        Some(if is_certificate { self.certificate(&tls) } else { self.authority(&tls) }?["name"].take())
    }

    /// The same for a secret among the object's own resources.
    pub(super) fn inline_secret(&mut self, name: &str, secret: &Value) -> Option<Value> {
        if self.group.is_none() {
            return Some(format!("{}/{name}", self.name).into());
        }
        let mut fields = secret.clone();
        fields.as_object_mut()?.remove("@type");
        let resource = Resource::try_new(Kind::Secret, &self.name_in_group(name), fields).ok()?;
        Some(self.take_unless_refused(name, resource)?["name"].take())
    }

    /// Takes the place of one of several certificates while it cannot be used, so that the others' connections go on.
    pub(super) fn stand_in(&mut self, config: &EnvoyConfigName, name: &SecretName) -> Option<Value> {
        let CertifiedKey { certificate, key } = STAND_IN.as_ref()?;
        let secret = self.settings.secret_copies.source_of(config, name);
        let fields =
            json!({"certificate_chain": inline(certificate.as_bytes()), "private_key": inline(key.as_bytes())});
        Some(self.secret(&secret, "tls.crt+tls.key", json!({"tls_certificate": fields}))?["name"].take())
    }

    /// The one value of a Secret.
    pub(super) fn header_value(&mut self, name: &SecretName) -> Option<String> {
        let value = self.value(name, None)?;
        let is_usable =
            |text: &String| (1..=MAX_HEADER_BYTES).contains(&text.len()) && !text.contains(['\r', '\n', '\0']);
        let text = String::from_utf8(value).ok().filter(is_usable);
        self.problems.extend(text.is_none().then(|| {
            format!("the Secret {name} has no value for a header: it must be one line of text, of at most {MAX_HEADER_BYTES} bytes")
        }));
        text
    }

    fn certificate(&mut self, tls: &TlsSecret) -> Option<Value> {
        let keys = [tls.certificate.as_deref().unwrap_or("tls.crt"), tls.private_key.as_deref().unwrap_or("tls.key")];
        let name = self.name_of(&tls.secret, &keys.join("+"));
        if let Some(known) = self.use_again(&name) {
            return Some(known);
        }
        let [chain, key] = keys.map(|key| self.value(&tls.secret, Some(key)));
        let (chain, key) = (chain?, key?);
        let [chain_text, key_text] = [&chain, &key].map(|bytes| String::from_utf8_lossy(bytes));
        self.take_if_small(&tls.secret, &chain_text, &key_text)?;
        let checked = certificates::check_pair((keys[0].as_ref(), &chain_text), (keys[1].as_ref(), &key_text));
        self.take_if_usable(&tls.secret, checked)?;
        let fields = json!({"tls_certificate": {"certificate_chain": inline(&chain), "private_key": inline(&key)}});
        self.secret(&tls.secret, &keys.join("+"), fields)?;
        // The object or rule has paid for it, and for the right namespace where several share a listener.
        self.checked.insert(name.clone(), 0);
        self.use_again(&name)
    }

    fn authority(&mut self, tls: &TlsSecret) -> Option<Value> {
        let key = tls.trusted_ca.as_deref().unwrap_or(CA);
        let name = self.name_of(&tls.secret, key);
        if let Some(known) = self.use_again(&name) {
            return Some(known);
        }
        let bundle = self.value(&tls.secret, Some(key))?;
        let checked = certificates::check_bundle(key.as_ref(), &String::from_utf8_lossy(&bundle));
        self.take_if_usable(&tls.secret, checked)?;
        let fields = json!({"validation_context": {"trusted_ca": inline(&bundle)}});
        self.secret(&tls.secret, key, fields)?;
        self.checked.insert(name.clone(), bundle.len() * xds::PER_BYTE_OF_AUTHORITIES);
        self.use_again(&name)
    }

    /// Each use of a certificate has a fixed price, so a larger one would cost more than is counted.
    fn take_if_small(&mut self, name: &SecretName, chain: &str, key: &str) -> Option<()> {
        let is_enforced = self.settings.namespace_limit.is_enforced;
        // The alarm for a rule's problem says that it allows nothing.
        if !is_enforced && self.is_of_rule() {
            return Some(());
        }
        let why = if chain.len().max(key.len()) > MAX_CHAIN_BYTES {
            format!("its certificate or key has more than {MAX_CHAIN_BYTES} bytes: keep only them and the issuers")
        } else if certificates::count_names(chain) > MAX_NAMES {
            format!("its certificate has more than {MAX_NAMES} names: use several, or a wildcard")
        } else {
            return Some(());
        };
        let result = if is_enforced { "cannot use" } else { "newer defaults will not use" };
        self.problems.push(format!("{result} the Secret {name}: {why}"));
        (!is_enforced).then_some(())
    }

    fn name_of(&self, secret: &SecretName, keys: &str) -> String {
        self.name_in_group(&format!("{secret}/{keys}"))
    }

    fn name_in_group(&self, name: &str) -> String {
        match &self.group {
            Some(group) => format!("{}/{name}/{}", self.name, group.name),
            None => format!("{}/{name}", self.name),
        }
    }

    /// Counts one more use of a Secret that has its resource, and returns the reference to it.
    fn use_again(&mut self, name: &str) -> Option<Value> {
        let is_there = || self.resources.iter().any(|known| known.key.0 == Kind::Secret && known.key.1 == name);
        self.referenced_bytes += *self.checked.get(name).filter(|_| is_there())?;
        Some(json!({"name": name, "sds_config": from_agent()}))
    }

    /// It is a resource of its own, so that a renewal closes no connection.
    fn secret(&mut self, secret: &SecretName, keys: &str, fields: Value) -> Option<Value> {
        let resource = Resource::new(Kind::Secret, &self.name_of(secret, keys), fields);
        self.take_unless_refused(&secret.to_string(), resource)
    }

    fn take_unless_refused(&mut self, secret: &str, mut resource: Resource) -> Option<Value> {
        resource.version.extend(self.group.as_ref().map(|group| group.version.as_str()));
        if let Some(why) = self.unusable.reason(&resource) {
            let doubt = if self.group.is_some() { " alone or for another that is used with it" } else { "" };
            self.problems.push(format!("cannot use the Secret {secret}, which Envoy refuses{doubt}: {why}"));
            self.refused.insert(resource.key);
            return None;
        }
        let reference = json!({"name": resource.key.1, "sds_config": from_agent()});
        self.add(resource);
        Some(reference)
    }

    /// Envoy would refuse every listener that names a Secret which it cannot use, and a listener may serve many namespaces.
    fn take_if_usable(&mut self, name: &SecretName, checked: Result<(), CertificateError>) -> Option<()> {
        checked.map_err(|error| self.problems.push(format!("cannot use the Secret {name}: {error}"))).ok()
    }

    fn value(&mut self, name: &SecretName, key: Option<&str>) -> Option<Vec<u8>> {
        let found = match (&self.secrets.get(name)?.data, key) {
            (Err(why), _) => Err(format!("cannot read the Secret {name}: {why}")),
            (Ok(data), Some(key)) => {
                data.get(key).cloned().ok_or_else(|| format!("the Secret {name} has no key {key}"))
            }
            (Ok(data), None) => {
                let only = data.values().next().filter(|_| data.len() == 1);
                only.cloned()
                    .ok_or_else(|| format!("the Secret {name} must have exactly one key, for a header's value"))
            }
        };
        found.map_err(|problem| self.problems.push(problem)).ok()
    }

    fn add(&mut self, resource: Resource) {
        if self.resources.iter().all(|known| known.key != resource.key) {
            self.resources.push(resource);
        }
    }
}

fn inline(bytes: &[u8]) -> Value {
    json!({"inline_bytes": BASE64_STANDARD.encode(bytes)})
}
