//! Follows the objects of Gateway API, and what they refer to.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use gateway::api::{self, Lookup};
use k8s::Observed;
use model::{SecretName, Service, ServiceName};
use statedb::{Change, Changes, Reader, Row, Snapshot};
use tables::{Alarm, Namespace, Secret, ServiceRow};

pub(super) type Names = BTreeSet<SecretName>;

pub(super) struct Gateways {
    observed: Changes<Observed>,
    secrets: Changes<Secret>,
    /// The last version of each that could be read.
    objects: BTreeMap<(&'static str, Arc<str>), api::Object>,
    unreadable: BTreeMap<(&'static str, Arc<str>), String>,
    /// Reading a key takes too long for every round.
    certificates: BTreeMap<SecretName, Result<(), String>>,
    has_changed: bool,
}

/// What is known in one round.
pub(super) struct Known<'a> {
    pub(super) gateways: &'a Gateways,
    pub(super) services: &'a Snapshot<ServiceRow>,
    pub(super) namespaces: Snapshot<Namespace>,
    pub(super) config_maps: Snapshot<Secret>,
    /// It has the Services of Gateways.
    pub(super) written: &'a Snapshot<Observed>,
    pub(super) unwritten: &'a BTreeMap<String, String>,
    pub(super) node_addresses: Vec<String>,
    pub(super) may_read_secrets: bool,
    /// The Secrets and the ConfigMaps that have been asked for.
    pub(super) asked: RefCell<[Names; 2]>,
}

impl Gateways {
    pub(super) fn new(observed: &Reader<Observed>, secrets: &Reader<Secret>) -> Self {
        let (objects, unreadable, certificates) = Default::default();
        Self {
            observed: observed.changes(),
            secrets: secrets.changes(),
            objects,
            unreadable,
            certificates,
            has_changed: false,
        }
    }

    /// Returns whether more than a status has changed since the last call.
    pub(super) fn update(&mut self) -> bool {
        self.read();
        std::mem::take(&mut self.has_changed)
    }

    fn read(&mut self) {
        let (changes, secrets) = (self.observed.drain_with_snapshot().0, self.secrets.drain_with_snapshot().0);
        self.has_changed |= !secrets.is_empty();
        for change in changes {
            let (row, key) = (change.row(), change.row().key());
            self.unreadable.remove(&key);
            let parsed = matches!(change, Change::Upsert(_)).then(|| k8s::gateway_object(row.kind, &row.object));
            self.has_changed |= parsed.as_ref().and_then(|it| it.as_ref().ok()) != self.objects.get(&key);
            match parsed {
                Some(Ok(object)) => drop(self.objects.insert(key, object)),
                Some(Err(refused)) => drop(self.unreadable.insert(key, refused.to_string())),
                None => drop(self.objects.remove(&key)),
            }
        }
        for change in secrets {
            let Secret { name, data } = &**change.row();
            let checked = match data {
                Ok(data) => api::check_certificate(data),
                Err(why) if why == k8s::NO_SUCH_SECRET => Err(why.clone()),
                // Agents keep the copy that they have.
                Err(_) => Ok(()),
            };
            match change {
                Change::Upsert(_) => drop(self.certificates.insert(name.clone(), checked)),
                Change::Delete(_) => drop(self.certificates.remove(name)),
            }
        }
    }

    pub(super) fn objects(&self) -> Vec<&api::Object> {
        self.objects.values().collect()
    }

    pub(super) fn alarms(&self) -> impl Iterator<Item = Alarm> {
        self.unreadable.iter().map(|((kind, name), why)| {
            let message = format!("{kind} {name} cannot be read, so its last valid version stays in force: {why}");
            Alarm::notice(format!("gateway-api/{kind}/{name}"), runtime::printable(&message))
        })
    }

    pub(super) async fn changed(&mut self) {
        while !self.has_changed {
            tokio::select! {
                () = self.observed.wait() => self.read(),
                () = self.secrets.wait() => self.read(),
            }
        }
    }
}

impl Known<'_> {
    /// Whether all that has been asked for has been looked for.
    pub(super) fn is_complete(&self) -> bool {
        let [secrets, config_maps] = &*self.asked.borrow();
        secrets.iter().all(|name| self.gateways.certificates.contains_key(name))
            && config_maps.iter().all(|name| self.config_maps.get(name).is_some())
    }
}

impl Lookup for Known<'_> {
    fn service(&self, name: &ServiceName) -> Option<&Service> {
        Some(&self.services.get(name)?.service)
    }

    fn imported(&self, name: &ServiceName) -> Option<&Service> {
        self.service(&k8s::derived_name(name)?)
    }

    fn namespace_labels(&self, name: &str) -> Option<&BTreeMap<String, String>> {
        Some(&self.namespaces.get(&name.into())?.labels)
    }

    fn check_certificate(&self, secret: &SecretName) -> Result<(), String> {
        self.asked.borrow_mut()[0].extend(self.may_read_secrets.then(|| secret.clone()));
        self.gateways.certificates.get(secret).cloned().unwrap_or(Ok(()))
    }

    fn authorities(&self, config_map: &SecretName) -> Result<String, String> {
        self.asked.borrow_mut()[1].insert(config_map.clone());
        let data = self.config_maps.get(config_map).ok_or("it has not been read yet")?.data.as_ref()?;
        Ok(String::from_utf8_lossy(data.get("ca.crt").ok_or("it has no key ca.crt")?).into_owned())
    }

    fn write_failure(&self, gateway: &str) -> Option<&str> {
        self.unwritten.get(gateway).map(String::as_str)
    }

    fn addresses(&self, balancer: Option<&ServiceName>) -> Option<Vec<String>> {
        let Some(name) = balancer else { return Some(self.node_addresses.clone()) };
        let service = self.written.get(&("Service", name.to_string().into()));
        let all = service.iter().filter_map(|it| it.object["status"]["loadBalancer"]["ingress"].as_array()).flatten();
        Some(all.filter_map(|it| Some(it["ip"].as_str().or(it["hostname"].as_str())?.to_owned())).collect())
    }
}
