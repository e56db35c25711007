//! Follows references to Services, Secrets and ConfigMaps, as far as ReferenceGrants allow them.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use certificates::Details;
use model::{Protocol, SecretName, ServiceName, ServicePort, ServiceRef};

use super::backend_tls::Policies;
use super::spec::{FromNamespaces, Namespaces, Reference, Selector};
use super::status::Fault;
use super::{GROUP, Lookup, Meta, Object, Spec, kind};
use crate::listener::Authorities;
use crate::objects;

/// Limit of the authorities of one listener or policy, in bytes. They become a part of a CiliumEnvoyConfig.
const MAX_AUTHORITIES: usize = 300_000;

/// The kind and namespace that refer; then group, kind, namespace, and name unless it is for all.
type Permission<'a> = (&'a str, &'a str, &'a str, &'a str, &'a str, Option<&'a str>);

pub(super) struct References<'a> {
    pub(super) lookup: &'a dyn Lookup,
    permitted: BTreeSet<Permission<'a>>,
    pub(super) backend_tls: Policies<'a>,
}

/// A port of a Service.
#[derive(Clone, Copy)]
pub(super) struct Target<'a> {
    pub(super) service: &'a ServiceName,
    pub(super) port: &'a ServicePort,
}

impl<'a> References<'a> {
    pub(super) fn new(objects: &[&'a Object], lookup: &'a dyn Lookup) -> Self {
        let mut permitted = BTreeSet::new();
        for Object { meta, spec } in objects {
            let Spec::Grant(grant) = spec else { continue };
            for from in grant.from.iter().filter(|from| from.group == GROUP) {
                permitted.extend(grant.to.iter().map(|to| {
                    (&*from.kind, &*from.namespace, &*to.group, &*to.kind, &*meta.namespace, to.name.as_deref())
                }));
            }
        }
        let mut references = Self { lookup, permitted, backend_tls: Policies::default() };
        references.backend_tls = Policies::new(objects, &references);
        references
    }

    pub(super) fn backend(&self, from: &Meta, to: &Reference) -> Result<Target<'a>, Fault> {
        let (group, kind) = to.kind_or("", "Service");
        if ![("", "Service"), ("multicluster.x-k8s.io", "ServiceImport")].contains(&(group, kind)) {
            let why = format!(
                "the kind {kind} of the group {group:?} cannot be a backend: name a Service or a ServiceImport"
            );
            return Err(Fault::new("InvalidKind", why));
        }
        let (namespace, name) = (self.permit(from, to, group, kind)?, &to.name);
        let missing = |why: String| Fault::new("BackendNotFound", format!("the {kind} {namespace}/{name} {why}"));
        let find = |name| if kind == "Service" { self.lookup.service(&name) } else { self.lookup.imported(&name) };
        let service = ServiceName::try_new(namespace, name).ok().and_then(find);
        let service = service.ok_or_else(|| missing("does not exist".to_owned()))?;
        if service.traits.is_external_name {
            return Err(missing("is an ExternalName, which has no backends".to_owned()));
        }
        let number = to.port.ok_or_else(|| missing("needs a port here".to_owned()))?;
        let protocol = if from.kind == kind::UDP { Protocol::Udp } else { Protocol::Tcp };
        let port = service.ports.iter().find(|port| (port.port, port.proto) == (number, protocol));
        Ok(Target {
            service: &service.name,
            port: port.ok_or_else(|| missing(format!("has no port {number}/{protocol}")))?,
        })
    }

    /// `invalid` is the reason for all faults but a missing grant.
    pub(super) fn certificate(&self, from: &Meta, to: &Reference, invalid: &'static str) -> Result<SecretName, Fault> {
        if to.kind_or("", "Secret") != ("", "Secret") {
            return Err(Fault::new(invalid, "a certificate must be a Secret, of the group \"\""));
        }
        let name = SecretName::try_new(self.permit(from, to, "", "Secret")?, &to.name);
        let name = name.map_err(|why| Fault::new(invalid, why))?;
        self.lookup.check_certificate(&name).map_err(|why| Fault::new(invalid, format!("the Secret {name}: {why}")))?;
        Ok(name)
    }

    /// Those that can be used, and the first fault of the others. `wrong_kind` is the reason for that one.
    pub(super) fn authorities(
        &self,
        from: &Meta,
        all: &[Reference],
        wrong_kind: &'static str,
    ) -> (Option<Rc<Authorities>>, Option<Fault>) {
        let invalid = |why: String| Fault::new("InvalidCACertificateRef", why);
        let (mut names, mut pem) = (Vec::new(), String::new());
        let mut add = |to: &Reference| {
            if to.kind_or("", kind::CONFIG_MAP) != ("", kind::CONFIG_MAP) {
                return Err(Fault::new(wrong_kind, "authorities must be in a ConfigMap, of the group \"\""));
            }
            let name = SecretName::try_new(self.permit(from, to, "", kind::CONFIG_MAP)?, &to.name).map_err(invalid)?;
            let fault = |why: &str| invalid(format!("the ConfigMap {name}: {why}"));
            let text = self.lookup.authorities(&name).map_err(|why| fault(&why))?;
            if pem.len() + text.len() > MAX_AUTHORITIES {
                return Err(fault(&format!("authorities may have {MAX_AUTHORITIES} bytes together: use fewer")));
            }
            // Only the certificates are passed on, whatever else the text has.
            let found = Details::all(&text);
            if found.is_empty() {
                return Err(fault("ca.crt has no certificate in the PEM format"));
            }
            pem.extend(found.iter().map(Details::pem));
            names.push(format!("{}.{}", name.namespace, name.name));
            Ok(())
        };
        let faults: Vec<_> = all.iter().filter_map(|to| add(to).err()).collect();
        let fault = faults.into_iter().next().or_else(|| all.is_empty().then(|| invalid("it is empty".to_owned())));
        let name = objects::name(&format!("ca:{}", names.join("+")), 253, true);
        ((!pem.is_empty()).then(|| Rc::new(Authorities { name, pem })), fault.map(|it| it.at("caCertificateRefs")))
    }

    /// Whether an object of `own` admits those of `other`.
    pub(super) fn admits(&self, allowed: &Namespaces, default: FromNamespaces, own: &str, other: &str) -> bool {
        match allowed.from.unwrap_or(default) {
            FromNamespaces::All => true,
            FromNamespaces::Same => own == other,
            FromNamespaces::None => false,
            FromNamespaces::Selector => {
                allowed.selector.as_ref().is_some_and(|it| selects(it, other, self.lookup.namespace_labels(other)))
            }
        }
    }

    /// Returns the namespace of the target.
    fn permit<'b>(&self, from: &'b Meta, to: &'b Reference, group: &str, kind: &str) -> Result<&'b str, Fault> {
        let namespace = to.namespace_or(&from.namespace);
        let is_granted = |name| self.permitted.contains(&(from.kind, &from.namespace, group, kind, namespace, name));
        if model::may_refer(&from.namespace, namespace, || is_granted(None) || is_granted(Some(&to.name))) {
            return Ok(namespace);
        }
        let why = format!(
            "the {kind} {namespace}/{} needs a ReferenceGrant in its namespace, from the kind {} in {}",
            to.name, from.kind, from.namespace
        );
        Err(Fault::new("RefNotPermitted", why))
    }
}

impl Target<'_> {
    pub(super) fn backend(&self) -> ServiceRef {
        ServiceRef { service: self.service.clone(), port: self.port.port.to_string() }
    }
}

fn selects(selector: &Selector, namespace: &str, labels: Option<&BTreeMap<String, String>>) -> bool {
    // An API server sets this label, and files lack it.
    let get = |key: &str| match key {
        "kubernetes.io/metadata.name" => Some(namespace),
        _ => labels?.get(key).map(String::as_str),
    };
    selector.match_labels.iter().all(|(key, value)| get(key) == Some(value))
        && selector.match_expressions.iter().all(|it| {
            let is_in = || it.values.iter().any(|value| get(&it.key) == Some(value));
            match it.operator.as_str() {
                "In" => is_in(),
                "NotIn" => !is_in(),
                "Exists" => get(&it.key).is_some(),
                "DoesNotExist" => get(&it.key).is_none(),
                _ => false,
            }
        })
}
