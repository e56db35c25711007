//! The Gateways that are ours, with their ListenerSets, and the status of both.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use model::{NewDefault, Protocol, SecretName};
use serde_json::{Value, json};

use super::class::Classes;
use super::listeners::{self, CERTIFICATES, Entry, LETTERS};
use super::references::References;
use super::spec::{self, ClientValidationMode, FromNamespaces, Parameters};
use super::status::Fault;
use super::{GROUP, Meta, Object, Options, Spec, Status, kind};
use crate::Plan;
use crate::fair_share::{self, Part};
use crate::host_ports::HostPorts;

/// Limit of the listeners of a Gateway with its sets. Those of a port are one object for Envoy.
const MAX_LISTENERS: usize = 256;
/// The annotations by which Services share an address.
const SHARING_KEYS: [&str; 4] = [
    "lbipam.cilium.io/sharing-key",
    "io.cilium/lb-ipam-sharing-key",
    "metallb.io/allow-shared-ip",
    "metallb.universe.tf/allow-shared-ip",
];
/// The most that a status may have.
const MAX_ADDRESSES: usize = 16;

pub(super) struct Gateway<'a> {
    pub(super) meta: &'a Meta,
    pub(super) spec: &'a spec::Gateway,
    /// With an error, it gets no new objects: see [`Plan::keeps`].
    pub(super) parameters: Result<&'a Parameters, Fault>,
    /// The same, unless the class itself has the mistake.
    pub(super) of_class: Option<&'a Parameters>,
    /// The addresses that it asks for.
    pub(super) ips: Vec<IpAddr>,
    pub(super) client_certificate: Option<Result<SecretName, Fault>>,
    /// Its own, then those of its sets from the oldest.
    pub(super) listeners: Vec<Entry<'a>>,
    /// Each with why it is not attached.
    pub(super) sets: Vec<(&'a Meta, Option<Fault>)>,
}

pub(super) fn collect<'a>(
    plan: &mut Plan,
    objects: &[&'a Object],
    classes: &'a Classes<'_>,
    references: &References<'_>,
    options: &Options,
) -> Vec<Gateway<'a>> {
    let mut sets: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for Object { meta, spec } in objects {
        if let Spec::ListenerSet(spec::ListenerSet { parent_ref: parent, listeners }) = spec
            && parent.kind_or(GROUP, kind::GATEWAY) == (GROUP, kind::GATEWAY)
        {
            sets.entry((parent.namespace_or(&meta.namespace), &*parent.name)).or_default().push((meta, &listeners[..]));
        }
    }
    let mut gateways = Vec::new();
    for Object { meta, spec } in objects {
        let Spec::Gateway(spec) = spec else { continue };
        let Some(class) = classes.get(&*spec.gateway_class_name) else { continue };
        let mut gateway = Gateway::new(meta, spec, class, references, options);
        if let Err(fault) = gateway.add_listeners(plan, meta, &spec.listeners, references) {
            gateway.parameters = Err(fault);
        }
        let own_sets = sets.remove(&(&*meta.namespace, &*meta.name)).unwrap_or_default();
        gateway.add_sets(plan, &own_sets, references, options);
        gateway.keep_guests_to_own_ports(options);
        gateway.close_if_unguarded(options);
        gateways.push(gateway);
    }
    gateways
}

fn too_many_listeners() -> Fault {
    let why = format!(
        "a Gateway may have {MAX_LISTENERS} listeners with those of its sets, where each {CERTIFICATES} certificates or {LETTERS} letters of names count as one: use another one"
    );
    Fault::new("Invalid", why)
}

impl<'a> Gateway<'a> {
    fn new(
        meta: &'a Meta,
        spec: &'a spec::Gateway,
        class: &'a Result<Parameters, Fault>,
        references: &References<'_>,
        options: &Options,
    ) -> Self {
        let invalid = |why: &str| Fault::new("InvalidParameters", why);
        let mut parameters = match &spec.infrastructure.parameters_ref {
            Some(_) => {
                Err(invalid("spec.infrastructure.parametersRef is not supported: give the GatewayClass the parameters"))
            }
            None => class.as_ref().map_err(|fault| fault.clone().at("its class")),
        };
        let (has_balancer, mut ips) =
            (parameters.as_ref().is_ok_and(|it| super::service::kind(it, options) == "LoadBalancer"), Vec::new());
        for (index, address) in spec.addresses.iter().enumerate() {
            let why = match (address.r#type.as_deref().unwrap_or("IPAddress"), address.value.parse()) {
                ("IPAddress", _) if address.value.is_empty() => continue,
                ("IPAddress", Ok(ip)) if has_balancer => {
                    ips.push(ip);
                    continue;
                }
                ("IPAddress", Ok(_)) => "without a load balancer, a Gateway has the addresses of the nodes: remove it",
                _ => "only an address of the type IPAddress is supported",
            };
            parameters =
                parameters.and(Err(Fault::new("UnsupportedAddress", format!("spec.addresses[{index}]: {why}"))));
        }
        let client_certificate = spec.tls.backend.client_certificate_ref.as_ref().map(|to| {
            references.certificate(meta, to, "InvalidClientCertificateRef").map_err(|it| it.at("spec.tls.backend"))
        });
        let of_class = class.as_ref().ok();
        Self { meta, spec, parameters, of_class, ips, client_certificate, listeners: Vec::new(), sets: Vec::new() }
    }

    fn admit(&self, set: &Meta, references: &References<'_>) -> Result<(), Fault> {
        let admits = |it: &spec::AllowedListeners| {
            references.admits(&it.namespaces, FromNamespaces::None, &self.meta.namespace, &set.namespace)
        };
        if !self.spec.allowed_listeners.as_ref().is_some_and(admits) {
            return Err(Fault::new(
                "NotAllowed",
                format!("spec.allowedListeners of the {} does not admit it", self.meta),
            ));
        }
        Ok(())
    }

    /// Where they are too many, the namespace with the most listeners loses its youngest set.
    fn add_sets(
        &mut self,
        plan: &mut Plan,
        sets: &[(&'a Meta, &'a [spec::Listener])],
        references: &References<'_>,
        options: &Options,
    ) {
        let is_weighed = options.defaults.have(NewDefault::EnvoyLimitsForNamespaces);
        let weight = |listener: &spec::Listener| if is_weighed { listeners::weight(listener) } else { 1 };
        let admitted: Vec<_> = sets.iter().map(|(set, _)| self.admit(set, references)).collect();
        let part = |(position, (set, listeners)): (usize, &(&'a Meta, &[spec::Listener]))| Part {
            position,
            namespace: &set.namespace,
            size: listeners.iter().map(weight).sum(),
        };
        let parts: Vec<_> = sets.iter().enumerate().filter(|(at, _)| admitted[*at].is_ok()).map(part).collect();
        let total = self.listeners.len() + parts.iter().map(|part| part.size).sum::<usize>();
        let left_out = BTreeSet::from_iter(fair_share::left_out(total.saturating_sub(MAX_LISTENERS), parts));
        for (position, ((set, listeners), admitted)) in sets.iter().zip(admitted).enumerate() {
            let added = match left_out.contains(&position) {
                true => Err(too_many_listeners()),
                false => admitted.and_then(|()| self.add_listeners(plan, set, listeners, references)),
            };
            let of_parent = self.parameters.as_ref().err();
            let of_parent =
                of_parent.map(|_| Fault::new("ParentNotAccepted", format!("the {} is not accepted", self.meta)));
            self.sets.push((set, added.err().or(of_parent)));
        }
    }

    fn add_listeners(
        &mut self,
        plan: &mut Plan,
        owner: &'a Meta,
        all: &'a [spec::Listener],
        references: &References<'_>,
    ) -> Result<(), Fault> {
        if self.listeners.len() + all.len() > MAX_LISTENERS {
            return Err(too_many_listeners());
        }
        let new: Vec<_> = all.iter().map(|it| Entry::new(owner, it, (self.meta, self.spec), references)).collect();
        if owner.namespace != self.meta.namespace {
            plan.add_guest_listeners(&owner.namespace, &new)?;
        }
        listeners::merge(&mut self.listeners, new);
        Ok(())
    }

    /// The positions of the listeners by which other namespaces add a port to an address that the Gateway shares with Services.
    fn foreign_ports(&self) -> Vec<usize> {
        if !SHARING_KEYS.iter().any(|key| self.spec.infrastructure.annotations.contains_key(*key)) {
            return Vec::new();
        }
        let own = self.listeners.iter().filter(|entry| entry.owner.namespace == self.meta.namespace);
        let own: BTreeSet<_> = own.map(Entry::port).collect();
        let is_foreign = |entry: &Entry<'_>| entry.mode.is_ok() && !own.contains(&entry.port());
        self.listeners.iter().enumerate().filter(|(_, entry)| is_foreign(entry)).map(|(at, _)| at).collect()
    }

    /// With the port of one of those Services, either it or the Gateway would lose the address.
    fn keep_guests_to_own_ports(&mut self, options: &Options) {
        if !options.defaults.have(NewDefault::EnvoyLimitsForNamespaces) {
            return;
        }
        let why = format!(
            "the {} shares its address, so other namespaces can use only the ports of its own listeners",
            self.meta
        );
        for position in self.foreign_ports() {
            self.listeners[position].mode = Err(Fault::new("PortUnavailable", &why));
        }
    }

    /// Why the source ranges that it or its class asks for have no effect.
    fn lost_source_ranges(&self, options: &Options) -> Option<Fault> {
        let parameters = self.of_class.filter(|it| super::service::kind(it, options) != "LoadBalancer")?;
        let annotated = self.spec.infrastructure.annotations.get(crate::SOURCE_RANGES);
        let has_ranges = annotated.is_some_and(|list| !list.trim().is_empty())
            || parameters.service.load_balancer_source_ranges.as_ref().is_some_and(|all| !all.is_empty());
        let why = "only a load balancer applies source ranges, and it has none: remove them, and use the host firewall";
        has_ranges.then(|| Fault::new("UnsupportedValue", why))
    }

    fn close_if_unguarded(&mut self, options: &Options) {
        let lost = self.lost_source_ranges(options).filter(|_| options.defaults.have(NewDefault::AskedRestrictions));
        if let Some(fault) = lost {
            self.listeners.iter_mut().for_each(|entry| entry.mode = Err(fault.clone()));
        }
    }

    pub(super) fn claim_host_ports(&self, ports: &mut HostPorts<'_>) {
        if self.parameters.is_err() {
            return ports.keep(&self.owner_name(), &format!("the {}", self.meta));
        }
        for entry in self.listeners.iter().filter(|entry| entry.mode.is_ok() && entry.port().1 == Protocol::Tcp) {
            ports.claim(
                entry.port().0,
                format!("the {}", self.meta),
                &entry.owner.created,
                &self.config_name(entry.port()).name,
            );
        }
    }

    pub(super) fn take_host_ports(&mut self, ports: &HostPorts<'_>) {
        let who = format!("the {}", self.meta);
        for entry in self.listeners.iter_mut().filter(|entry| entry.mode.is_ok()) {
            let (port, protocol) = entry.port();
            if protocol == Protocol::Udp {
                entry.mode =
                    Err(Fault::new("UnsupportedProtocol", "UDP needs a load balancer, and not the host's network"));
            } else if let Some(user) = ports.other_user(port, &who) {
                entry.mode = Err(Fault::new("PortUnavailable", format!("the port {port} of the nodes is for {user}")));
            }
        }
    }

    pub(super) fn listeners_of(&self, owner: &Meta) -> impl Iterator<Item = &Entry<'a>> {
        self.listeners.iter().filter(move |entry| std::ptr::eq(entry.owner, owner))
    }

    pub(super) fn add_statuses(&self, statuses: &mut Vec<Status>, references: &References<'_>, options: &Options) {
        let (addresses, pending) = self.addresses(references, options);
        let mut attached = 0;
        for (set, refusal) in &self.sets {
            let first = self
                .listeners_of(set)
                .find_map(Entry::fault)
                .filter(|_| self.listeners_of(set).all(|it| it.fault().is_some()));
            let refusal = refusal.clone().or_else(|| Some(Fault::new("ListenersNotValid", &first?.message)));
            let waiting = pending.as_ref().map(|it| Fault::new("Pending", &it.message));
            let conditions = [
                set.unless("Accepted", refusal.as_ref()),
                set.unless("Programmed", refusal.as_ref().or(waiting.as_ref())),
            ];
            attached += usize::from(refusal.is_none());
            statuses.push(
                set.status(
                    json!({"conditions": conditions, "listeners": self.listener_statuses(set, pending.as_ref())}),
                ),
            );
        }
        let address = |value: &String| json!({"type": if value.parse::<IpAddr>().is_ok() { "IPAddress" } else { "Hostname" }, "value": value});
        let mut status = json!({
            "conditions": self.conditions(pending.as_ref(), options), "listeners": self.listener_statuses(self.meta, pending.as_ref()),
            "addresses": Vec::from_iter(addresses.iter().take(MAX_ADDRESSES).map(address)),
        });
        // Older definitions lack the field.
        if self.spec.allowed_listeners.is_some() || !self.sets.is_empty() {
            status["attachedListenerSets"] = attached.into();
        }
        statuses.push(self.meta.status(status));
    }

    fn listener_statuses(&self, owner: &Meta, pending: Option<&Fault>) -> Value {
        self.listeners_of(owner).map(|entry| entry.status(pending)).collect()
    }

    /// Also returns why it is not programmed.
    fn addresses(&self, references: &References<'_>, options: &Options) -> (Vec<String>, Option<Fault>) {
        let is_of_nodes = self
            .parameters
            .as_ref()
            .map_or(options.gateway_api_hostnetwork_enabled, |it| super::service::kind(it, options) != "LoadBalancer");
        let known = references.lookup.addresses(self.service_name().as_ref().filter(|_| !is_of_nodes));
        let lacking =
            known.as_ref().and_then(|all| self.ips.iter().find(|ip| !all.iter().any(|it| it.parse() == Ok(**ip))));
        let failure = references.lookup.write_failure(&format!("{}/{}", self.meta.namespace, self.meta.name));
        let fault = match (&self.parameters, lacking) {
            (Err(fault), _) => Some(Fault::new("Invalid", &fault.message)),
            _ if let Some(why) = failure => {
                Some(Fault::new("Pending", format!("changes have no effect, because the operator cannot write {why}")))
            }
            _ if self.listeners.iter().all(|it| it.fault().is_some()) => {
                Some(Fault::new("Invalid", "no listener is valid"))
            }
            (_, Some(ip)) => {
                Some(Fault::new("AddressNotUsable", format!("its Service has not got {ip}: is it free in a pool?")))
            }
            _ if known.as_ref().is_some_and(Vec::is_empty) => Some(Fault::new(
                "AddressNotAssigned",
                "its Service has no address yet: is one free in a CiliumLoadBalancerIPPool? See the status of the Service",
            )),
            _ => None,
        };
        (known.unwrap_or_default(), fault)
    }

    fn conditions(&self, pending: Option<&Fault>, options: &Options) -> Vec<Value> {
        let meta = self.meta;
        let refused = self
            .listeners_of(meta)
            .find_map(|it| Some(it.refusal()?.clone().at(&format!("the listener {}", it.spec.name))));
        let accepted = match (&self.parameters, refused) {
            (Err(fault), _) => meta.condition(
                "Accepted",
                false,
                fault.reason,
                &format!(
                    "{}; it keeps the ports that it has served, on plain hosts only until the agent restarts",
                    fault.message
                ),
            ),
            (_, Some(fault)) => meta.condition(
                "Accepted",
                self.listeners.iter().any(|it| it.refusal().is_none()),
                "ListenersNotValid",
                &fault.message,
            ),
            _ => meta.unless("Accepted", None),
        };
        let mut conditions = vec![accepted, meta.unless("Programmed", pending)];
        conditions.extend(self.client_certificate.as_ref().map(|it| meta.unless("ResolvedRefs", it.as_ref().err())));
        let open = self.lost_source_ranges(options).filter(|_| !options.defaults.have(NewDefault::AskedRestrictions));
        let why =
            "it shares its address, and other namespaces add ports to it: newer defaults will refuse those listeners";
        let open = open.or_else(|| self.foreign_ports().first().map(|_| Fault::new("UnsupportedValue", why)));
        conditions.extend(open.map(|fault| meta.condition("PartiallyInvalid", true, fault.reason, &fault.message)));
        let frontend = &self.spec.tls.frontend;
        let mut validations =
            frontend.per_port.iter().map(|it| &it.tls).chain([&frontend.default]).flat_map(|it| &it.validation);
        if validations.any(|it| it.mode == Some(ClientValidationMode::AllowInsecureFallback)) {
            let message = "clients without a valid certificate are served, too";
            conditions.push(meta.condition("InsecureFrontendValidationMode", true, "ConfigurationChanged", message));
        }
        conditions
    }
}
