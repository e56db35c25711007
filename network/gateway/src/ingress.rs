//! Puts Ingresses into listeners: one for each dedicated Ingress, and one for all shared ones.

mod hosts;
mod owners;
mod room;

use std::collections::BTreeMap;
use std::sync::Arc;

use model::{EnvoyConfigName, Ingress, IngressPath, NewDefault, PathMatch, ServiceName};
use serde_json::Value;

use self::hosts::{Hosts, Path, Tls};
pub use self::owners::Holders;
use self::owners::Owners;
use crate::listener::Settings;
use crate::options::words;
use crate::{Options, Plan, Problem, Served, objects};

const NAME: &str = "cilium-ingress";
/// Cilium's default for an Ingress of its own on the host's network.
const HOST_PORT: u16 = 8080;
const NO_ROOM: &str = "it is not served, because other Ingresses fill the shared object: make it dedicated";

/// Where two Ingresses want the same, the older one gets it.
pub(crate) fn add(plan: &mut Plan, mut ingresses: Vec<&Ingress>, options: &Options, own_namespace: &str) {
    ingresses.sort_by_key(|it| (&it.created, &it.namespace, &it.name));
    let is_on_host = options.ingress_hostnetwork_enabled;
    let empty = |host_port| Hosts {
        host_port: is_on_host.then_some(host_port),
        settings: Settings {
            expects_proxy_protocol: options.enable_ingress_proxy_protocol,
            trusted_hops: options.ingress_default_xff_num_trusted_hops,
            translates_grpc_web: true,
            ..Settings::default()
        },
        ..Hosts::default()
    };
    let is_shared =
        |ingress: &Ingress| ingress.settings.is_shared.unwrap_or(options.ingress_default_lb_mode == "shared");
    let mut shared =
        ingresses.iter().any(|it| is_shared(it)).then(|| empty(options.ingress_hostnetwork_shared_listener_port));
    let shared_service = ServiceName::try_new(own_namespace, &options.ingress_shared_lb_service_name).ok();
    let mut host_ports: BTreeMap<u16, String> =
        shared.iter().filter_map(|it| Some((it.host_port?, "the shared Ingresses".to_owned()))).collect();
    let mut all_shared: Vec<&Ingress> = ingresses.iter().copied().filter(|ingress| is_shared(ingress)).collect();
    let left_out = room::left_out(&all_shared, options);
    let has_room = |ingress: &Ingress| !left_out.contains(&(&*ingress.namespace, &*ingress.name));
    all_shared.retain(|ingress| has_room(ingress));
    let is_enforced = options.api.defaults.have(NewDefault::HostOwners);
    let mut owners = Owners::new(&all_shared, plan.holders.as_ref());
    for ingress in ingresses {
        let (namespace, name) = (Arc::clone(&ingress.namespace), Arc::clone(&ingress.name));
        let problem = |message| Problem {
            namespace: Arc::clone(&namespace),
            name: Arc::clone(&name),
            uid: ingress.uid.clone(),
            message,
        };
        let service = if let Some(shared) = shared.as_mut().filter(|_| is_shared(ingress)) {
            if !has_room(ingress) {
                plan.problems.push(problem(NO_ROOM.to_owned()));
                continue;
            }
            let taken = owners.claim(ingress);
            plan.problems.extend(taken.iter().map(|(host, owner)| problem(owners::problem(host, owner, is_enforced))));
            let rest =
                (is_enforced && !taken.is_empty()).then(|| owners::without(ingress, |host| taken.contains_key(host)));
            plan.problems.extend(fill(shared, rest.as_ref().unwrap_or(ingress), options).into_iter().map(problem));
            shared_service.clone()
        } else {
            let mut own = empty(ingress.settings.host_port.unwrap_or(HOST_PORT));
            let holder = |port| model::node_service_at(port).or(host_ports.get(&port).map(String::as_str));
            if let Some((port, holder)) = own.host_port.and_then(|port| Some((port, holder(port)?))) {
                let advice = "choose another in the annotation ingress.cilium.io/host-listener-port";
                plan.problems
                    .push(problem(format!("it is not served, because the port {port} is for {holder}: {advice}")));
                continue;
            }
            host_ports.extend(own.host_port.map(|port| (port, format!("the Ingress {namespace}/{name}"))));
            plan.problems.extend(fill(&mut own, ingress, options).into_iter().map(problem));
            add_dedicated(plan, ingress, &own, options)
        };
        plan.served.push(Served { namespace, name, service: service.filter(|_| !is_on_host) });
    }
    plan.holders = plan.holders.take().map(|_| owners.holders());
    if let Some((mut shared, service)) = shared.zip(shared_service) {
        if is_enforced {
            owners.keep_from_passthrough(&mut shared);
        }
        let mut object =
            config(&EnvoyConfigName { namespace: "".into(), name: NAME.into() }, &shared, &service, options);
        if let Some(holders) = plan.holders.as_ref().filter(|_| is_enforced) {
            holders.note_in(&mut object);
        }
        plan.objects.push(object.into());
        plan.objects.push(objects::placeholder(&service).into());
        plan.shared_service =
            Some(objects::service(&service, if is_on_host { "ClusterIP" } else { "LoadBalancer" }, [None; 2]));
    }
}

/// Returns what is left out.
fn fill(listener: &mut Hosts, ingress: &Ingress, options: &Options) -> Vec<String> {
    let (mut problems, mut wanted) = (Vec::new(), Vec::new());
    let hosts = || ingress.paths.iter().map(|path| path.host.clone());
    if ingress.settings.is_passthrough {
        let passed = |path: &IngressPath| Tls::Passed((!ingress.settings.is_closed).then(|| path.backend.clone()));
        wanted.extend(ingress.paths.iter().map(|path| (path.host.clone(), passed(path))));
    }
    for tls in ingress.tls.iter().filter(|_| !ingress.settings.is_passthrough) {
        let Some(secret) = tls.secret.clone().or_else(|| options.default_secret()) else {
            problems.push(
                "an element of spec.tls has no effect: it has no secretName, and there is no default Secret".to_owned(),
            );
            continue;
        };
        let mut names: Vec<_> = tls.hosts.iter().cloned().map(Some).collect();
        if names.is_empty() {
            names.extend(hosts().chain(ingress.default_backend.iter().map(|_| None)));
        }
        wanted.extend(names.into_iter().map(|name| (name, Tls::Terminated(secret.clone()))));
    }
    for (host, tls) in &wanted {
        let is_of_other = listener.owners.get(host).is_some_and(|owner| *owner != ingress.namespace);
        let is_taken = if is_of_other && !listener.tls.contains_key(host) {
            // The owner's certificate for a wider name goes on serving it.
            ingress.settings.is_passthrough
        } else {
            let first = listener.tls.entry(host.clone()).or_insert_with(|| tls.clone());
            // Several namespaces often have a copy of one certificate.
            first != tls && (matches!(first, Tls::Passed(_)) || matches!(tls, Tls::Passed(_)))
        };
        if is_taken {
            let host = host.as_deref().unwrap_or("all hosts");
            problems.push(format!("TLS for {host} is taken by an earlier rule or Ingress"));
        }
    }
    if ingress.settings.is_passthrough {
        return problems;
    }
    let certificate_of = |host: &Option<String>| {
        let wildcard = host.as_ref().and_then(|host| Some(format!("*.{}", host.split_once('.')?.1)));
        [host, &wildcard, &None]
            .into_iter()
            .find_map(|name| wanted.iter().find(|(its, _)| its == name))
            .map(|(_, tls)| tls)
    };
    for (host, own) in hosts().filter_map(|host| Some((host.clone(), certificate_of(&host)?))) {
        if listener.owners.contains_key(&host) {
            continue;
        }
        // A host does not depend on the Secret of another namespace, if it has one of its own.
        let present = host.as_deref().and_then(|name| listener.tls_for(name));
        if present.is_some_and(|tls| {
            matches!(tls, Tls::Terminated(secret) if secret.namespace != ingress.namespace) && tls != own
        }) {
            listener.tls.insert(host.clone(), own.clone());
        }
        listener.owners.insert(host, Arc::clone(&ingress.namespace));
    }
    let mut fallbacks: Vec<_> = hosts().chain([None]).collect();
    fallbacks.sort();
    fallbacks.dedup();
    let fallbacks =
        ingress.default_backend.iter().flat_map(|backend| fallbacks.iter().map(move |host| (host, None, backend)));
    let paths = ingress.paths.iter().map(|path| (&path.host, Some(path.path.clone()), &path.backend));
    for (host, path, backend) in paths.chain(fallbacks) {
        let routes = listener.paths.entry(host.clone()).or_default();
        match routes.iter_mut().find(|route| route.path == path) {
            Some(first) if first.backend == *backend => first.is_closed |= ingress.settings.is_closed,
            Some(first) => problems.push(format!(
                "{} goes to {}, by an earlier rule or Ingress",
                words_for(host, &path),
                first.backend.service
            )),
            None => routes.push(Path {
                path,
                backend: backend.clone(),
                is_closed: ingress.settings.is_closed,
                timeout: ingress.settings.timeout.unwrap_or(options.ingress_default_request_timeout),
                needs_tls: ingress.settings.forces_https.unwrap_or(options.enforce_ingress_https)
                    && certificate_of(host).is_some(),
            }),
        }
    }
    problems
}

fn words_for(host: &Option<String>, path: &Option<PathMatch>) -> String {
    let path = match path {
        Some(PathMatch::Prefix(path)) if path.is_empty() => "the path /".to_owned(),
        Some(PathMatch::Exact(path) | PathMatch::Prefix(path)) => format!("the path {path}"),
        Some(PathMatch::Expression(pattern)) => format!("the path {}", pattern.as_str()),
        None => "what no rule matches".to_owned(),
    };
    format!("{path} of {}", host.as_deref().unwrap_or("all hosts"))
}

/// Returns the name of its Service.
fn add_dedicated(plan: &mut Plan, ingress: &Ingress, listener: &Hosts, options: &Options) -> Option<ServiceName> {
    let Ingress { namespace, settings, .. } = ingress;
    let service_name =
        ServiceName::try_new(namespace, &objects::name(&format!("{NAME}-{}", ingress.name), 63, false)).ok()?;
    let mut service = match (listener.host_port, settings.is_node_port) {
        (Some(_), _) => objects::service(&service_name, "ClusterIP", [None; 2]),
        (None, true) => objects::service(&service_name, "NodePort", settings.node_ports),
        (None, false) => objects::service(&service_name, "LoadBalancer", settings.node_ports),
    };
    if let Some(class) = settings.balancer_class.as_ref().filter(|_| service["spec"]["type"] == "LoadBalancer") {
        service["spec"]["loadBalancerClass"] = class.as_str().into();
    }
    if settings.is_local && listener.host_port.is_none() {
        service["spec"]["externalTrafficPolicy"] = "Local".into();
    }
    let is_copied = |key: &str| words(&options.ingress_lb_annotation_prefixes).any(|prefix| key.starts_with(prefix));
    for (field, all) in [("labels", &ingress.labels), ("annotations", &ingress.annotations)] {
        for (key, value) in all.iter().filter(|(key, _)| is_copied(key)) {
            let own = &mut service["metadata"][field][key];
            *own = own.as_str().unwrap_or(value).into();
        }
    }
    // Only a clusterwide object may take a port of the nodes, or use the default Secret.
    let is_foreign = |tls: &Tls| matches!(tls, Tls::Terminated(secret) if secret.namespace != *namespace);
    let name = match listener.host_port.is_some() || listener.tls.values().any(is_foreign) {
        true => EnvoyConfigName {
            namespace: "".into(),
            name: objects::name(&format!("{NAME}.{namespace}.{}", ingress.name), 253, true).into(),
        },
        false => EnvoyConfigName {
            namespace: Arc::clone(namespace),
            name: objects::name(&format!("{NAME}-{namespace}-{}", ingress.name), 253, true).into(),
        },
    };
    for mut object in [config(&name, listener, &service_name, options), objects::placeholder(&service_name), service] {
        objects::set_owner(&mut object, ("networking.k8s.io/v1", Ingress::KIND), &ingress.name, &ingress.uid);
        plan.objects.push(object.into());
    }
    Some(service_name)
}

fn config(name: &EnvoyConfigName, listener: &Hosts, service: &ServiceName, options: &Options) -> Value {
    let ports = if listener.tls.is_empty() { &[80][..] } else { &[80, 443] };
    objects::for_listener(name, &listener.listener(), (service, ports), &options.ingress_hostnetwork_nodelabelselector)
}
