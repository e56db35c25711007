//! What the objects of Gateway API in a directory refer to, and the alarms that stand in for their status.

use std::collections::BTreeMap;

use gateway::api::{self, CLASS, CONTROLLER, Lookup, Meta, Spec, Status, kind, spec};
use model::{SecretName, Service, ServiceName};
use tables::Alarm;

use crate::derived::{Derived, derived_name};
use crate::{Object, ObjectKey, Objects};

pub(crate) struct InDirectory<'a> {
    pub(crate) given: &'a Objects,
    pub(crate) derived: Option<&'a Derived>,
}

impl InDirectory<'_> {
    /// No chart makes it here.
    pub(super) fn default_class(&self) -> Option<api::Object> {
        let (kind, namespace, name) = (kind::CLASS, "".into(), CLASS.into());
        let (api_version, uid, created, generation, unused) = Default::default();
        let meta = Meta { kind, api_version, namespace, name, uid, created, generation, unused };
        let class = spec::Class { controller_name: CONTROLLER.to_owned(), description: None, parameters_ref: None };
        self.get(kind, "", CLASS).is_none().then_some(api::Object { meta, spec: Spec::Class(class) })
    }

    fn get(&self, kind: &'static str, namespace: &str, name: &str) -> Option<&Object> {
        let key = ObjectKey { kind, namespace: namespace.into(), name: name.into() };
        Some(self.given.get(&key).or_else(|| self.derived?.get(&key))?)
    }
}

impl Lookup for InDirectory<'_> {
    fn service(&self, name: &ServiceName) -> Option<&Service> {
        if let Object::Service(service) = self.get("Service", name.namespace(), name.name())? {
            Some(service)
        } else {
            None
        }
    }

    fn imported(&self, name: &ServiceName) -> Option<&Service> {
        self.service(&derived_name(name)?)
    }

    fn namespace_labels(&self, name: &str) -> Option<&BTreeMap<String, String>> {
        if let Object::Namespace(namespace) = self.get("Namespace", "", name)? { Some(&namespace.labels) } else { None }
    }

    /// Only what Envoy is given is read, and then has an alarm of its own.
    fn check_certificate(&self, _: &SecretName) -> Result<(), String> {
        Ok(())
    }

    fn authorities(&self, name: &SecretName) -> Result<String, String> {
        if let Some(Object::Gateway(object)) = self.get(kind::CONFIG_MAP, &name.namespace, &name.name)
            && let Spec::Authorities(text) = &object.spec
        {
            return Ok(text.clone());
        }
        Err("there is none with the key ca.crt".to_owned())
    }

    fn addresses(&self, _: Option<&ServiceName>) -> Option<Vec<String>> {
        None
    }
}

pub(super) fn alarm(status: &Status) -> Option<Alarm> {
    let is_alone = status.value["parents"].as_array().is_some_and(Vec::is_empty);
    let problem = status.problem().or(is_alone.then_some("none of its parents exists, or has a class of ours"))?;
    let key = ObjectKey { kind: status.kind, namespace: status.namespace.clone(), name: status.name.clone() };
    let name = format!("gateway-api/{}/{}/{}", key.kind, key.namespace, key.name);
    Some(Alarm::notice(name, runtime::printable(&format!("{key}: {problem}"))))
}
