//! What CiliumLocalRedirectPolicies make of this node's pods.
//!
//! A Service keeps its own backends while no such pod is ready. An address has none then, and refuses its clients.

use std::collections::BTreeMap;
use std::net::IpAddr;

use model::{
    Backend, BackendState, ClusterId, L3n4Addr, Labels, Place, PortProto, Prefix, Protocol, RedirectFrontend,
    RedirectPolicy, RedirectPort, Service, ServiceName, Source,
};
use statedb::{Reader, Snapshot};
use tables::{
    Alarm, Endpoint, EndpointState, Frontend, FrontendKind, Pod, Redirect, ServiceRow, SourceRanges, TrafficObject,
    TrafficSpec,
};

use crate::Location;

/// Where policies and the readiness of pods come from.
pub struct RedirectInputs {
    /// Has the policies.
    pub objects: Reader<TrafficObject>,
    /// Pod objects.
    pub pods: Reader<Pod>,
    /// If there are any, only addresses within them may be redirected.
    pub allowed: Vec<Prefix>,
}

/// The policies, by the name under which their frontends go: that of the Service, or their own.
#[derive(Default, PartialEq)]
pub(crate) struct Redirects(BTreeMap<ServiceName, Vec<Resolved>>);

#[derive(PartialEq)]
struct Resolved {
    policy: RedirectPolicy,
    /// The addresses of the selected pods, and whether they are ready.
    pods: Vec<(IpAddr, bool)>,
    is_allowed: bool,
}

impl Redirects {
    pub(crate) fn read(inputs: &RedirectInputs, endpoints: &Snapshot<Endpoint>, here: &Location) -> Self {
        let (mut all, pods) = (BTreeMap::<_, Vec<_>>::new(), inputs.pods.snapshot());
        for object in inputs.objects.snapshot().range(|(kind, _)| (*kind).cmp(RedirectPolicy::KIND)) {
            let TrafficSpec::Redirect(policy) = &object.spec else { continue };
            let (name, is_allowed) = match &policy.frontend {
                RedirectFrontend::Service(name) => (name, true),
                RedirectFrontend::Address(ip) => {
                    (&policy.name, inputs.allowed.is_empty() || inputs.allowed.iter().any(|range| range.contains(*ip)))
                }
            };
            let pods = selected(policy, endpoints, &pods, here);
            all.entry(name.clone()).or_default().push(Resolved { policy: policy.clone(), pods, is_allowed });
        }
        Self(all)
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = ServiceName> {
        self.0.keys().cloned()
    }

    /// Redirects the frontends with this name, and adds those of addresses. Of two policies for a port, the first by name counts.
    pub(crate) fn apply(&self, name: &ServiceName, service: Option<&Service>, made: &mut Vec<Frontend>) {
        for resolved in self.0.get(name).into_iter().flatten().filter(|it| it.is_allowed) {
            if let RedirectFrontend::Address(ip) = resolved.policy.frontend {
                made.extend(resolved.policy.ports.iter().map(|port| resolved.at_address(ip, port)));
                continue;
            }
            let ports = service.map(|service| resolved.ports_of(service)).unwrap_or_default();
            for frontend in made.iter_mut().filter(|it| it.kind == FrontendKind::ClusterIp && it.redirect.is_none()) {
                let own = PortProto::new(frontend.addr.port, frontend.addr.proto);
                if let Some(target) = ports.get(&own) {
                    resolved.redirect(frontend, *target);
                }
            }
        }
    }

    /// Says why policies have no effect.
    pub(crate) fn alarms(&self, services: &Snapshot<ServiceRow>, frontends: &Snapshot<Frontend>) -> Vec<Alarm> {
        let all = self.0.values().flat_map(|list| list.iter().enumerate().map(|(at, it)| (it, &list[..at])));
        let alarm = |(it, earlier): (&Resolved, _)| {
            let (name, why) = (&it.policy.name, it.problem(earlier, services, frontends)?);
            Some(Alarm::notice(format!("services/redirect/{name}"), format!("{} {name}: {why}", RedirectPolicy::KIND)))
        };
        all.filter_map(alarm).collect()
    }
}

impl Resolved {
    fn problem(
        &self,
        earlier: &[Self],
        services: &Snapshot<ServiceRow>,
        frontends: &Snapshot<Frontend>,
    ) -> Option<String> {
        let name = match &self.policy.frontend {
            RedirectFrontend::Service(name) => name,
            RedirectFrontend::Address(ip) if !self.is_allowed => {
                return Some(format!("{ip} is outside of --lrp-address-matcher-cidrs"));
            }
            RedirectFrontend::Address(ip) => {
                let row_at = |it: &RedirectPort| frontends.get(&L3n4Addr::new(*ip, it.port.port, it.port.proto));
                let row =
                    self.policy.ports.iter().filter_map(row_at).find(|row| row.kind != FrontendKind::LocalRedirect)?;
                return Some(format!(
                    "{} belongs to {}: redirect a Service with a serviceMatcher",
                    row.addr, row.service
                ));
            }
        };
        let Some(row) = services.get(name) else { return Some(format!("there is no Service {name}")) };
        let ports = self.ports_of(&row.service);
        if ports.is_empty() {
            return Some(format!("no port of Service {name} has a backend port with its protocol and name"));
        }
        let mut others = earlier.iter().filter(|it| it.policy.frontend == self.policy.frontend);
        let rival = others.find(|it| it.ports_of(&row.service).keys().any(|port| ports.contains_key(port)))?;
        Some(format!("{} redirects the same port, and has precedence", rival.policy.name))
    }

    /// The pods' port for each port of the Service that is redirected.
    fn ports_of(&self, service: &Service) -> BTreeMap<PortProto, PortProto> {
        let listed = &self.policy.ports;
        let target = |port: &model::ServicePort| {
            let own = RedirectPort { name: port.name.clone(), port: PortProto::new(port.port, port.proto) };
            let matched = if listed.is_empty() { &own } else { listed.iter().find(|it| it.port == own.port)? };
            Some((own.port, self.policy.backend_port(matched)?))
        };
        service.ports.iter().filter_map(target).collect()
    }

    fn at_address(&self, ip: IpAddr, port: &RedirectPort) -> Frontend {
        let addr = L3n4Addr::new(ip, port.port.port, port.port.proto);
        let mut frontend = Frontend {
            addr,
            service: self.policy.name.clone(),
            // For the pods that are skipped.
            backends: vec![backend(addr, BackendState::Active)],
            draining: Vec::new(),
            kind: FrontendKind::LocalRedirect,
            affinity_secs: None,
            source_ranges: SourceRanges::default(),
            outside: None,
            redirect: None,
        };
        self.policy.backend_port(port).into_iter().for_each(|target| self.redirect(&mut frontend, target));
        frontend
    }

    fn redirect(&self, frontend: &mut Frontend, target: PortProto) {
        let pods = self.pods.iter().filter(|(ip, _)| ip.is_ipv4() == frontend.addr.ip.is_ipv4());
        let those = |is_ready: bool, state| -> Vec<Backend> {
            let pods = pods.clone().filter(|pod| pod.1 == is_ready);
            pods.map(|(ip, _)| backend(L3n4Addr::new(*ip, target.port, target.proto), state)).collect()
        };
        let (ready, is_service) = (those(true, BackendState::Active), frontend.kind == FrontendKind::ClusterIp);
        // Connections stay where they are. UDP has none, so its next datagram goes the new way.
        let keeps_flows = target.proto != Protocol::Udp;
        if keeps_flows {
            frontend.draining.extend(those(false, BackendState::Maintenance));
        }
        if ready.is_empty() && is_service {
            return;
        }
        let original = std::mem::replace(&mut frontend.backends, ready);
        if keeps_flows && is_service {
            frontend.draining.extend(original.iter().cloned());
        }
        let skipped: Vec<IpAddr> = pods.filter(|_| self.policy.skips_backends).map(|(ip, _)| *ip).collect();
        let original = if skipped.is_empty() { Vec::new() } else { original };
        frontend.redirect = Some(Box::new(Redirect { skipped, original }));
    }
}

fn selected(
    policy: &RedirectPolicy,
    endpoints: &Snapshot<Endpoint>,
    pods: &Snapshot<Pod>,
    here: &Location,
) -> Vec<(IpAddr, bool)> {
    let (namespace, mut found) = (policy.name.namespace(), Vec::new());
    let is_selected = |pod: &Pod| policy.backends.matches(&Labels::of_object(&pod.labels));
    for endpoint in
        endpoints.iter().filter(|it| *it.namespace == *namespace && it.state != EndpointState::Disconnecting)
    {
        let pod = pods.get(&(endpoint.namespace.clone(), endpoint.pod_name.clone()));
        if pod.map_or_else(|| policy.backends.matches(&endpoint.labels), |pod| is_selected(pod)) {
            let is_ready = endpoint.identity.is_some() && pod.is_none_or(|pod| !pod.details.is_unready);
            found.extend(endpoint.ips().map(|ip| (ip, is_ready)));
        }
    }
    // What a pod on the host's network sends cannot be told from what the node sends, so it cannot be skipped.
    let on_host = pods.range(|(other, _)| (**other).cmp(namespace)).filter(|pod| !pod.details.host_ips.is_empty());
    for pod in on_host.filter(|pod| !policy.skips_backends && is_selected(pod)) {
        let ips = pod.details.host_ips.iter().filter(|ip| here.ips.contains(ip));
        found.extend(ips.map(|ip| (*ip, !pod.details.is_unready)));
    }
    found.sort_by_key(|(ip, is_ready)| (*ip, !is_ready));
    found.dedup_by_key(|(ip, _)| *ip);
    found
}

fn backend(addr: L3n4Addr, state: BackendState) -> Backend {
    Backend {
        addr,
        port_names: Vec::new(),
        state,
        place: Place::default().into(),
        cluster_id: ClusterId::NONE,
        source: Source::Local,
    }
}
