//! Parses what an element of `toPorts` says about layer 7: DNS rules, HTTP rules, TLS and listeners.

use std::sync::Arc;

use model::{
    Direction, EnvoyConfigName, ListenerRef, NamePattern, PortRule, Ports, Protocol, ProxyRules, Requests, TlsSecret,
};

use super::{Context, http};
use crate::Refused;
use crate::strict::{Fields, PathValue};

/// A port with its place; `None` if its protocol has no ports.
type Port<'a> = (&'a PathValue<'a>, &'a Option<PortRule>);

pub(super) const NOTHING: &str = "it allows nothing on its ports";
const NO_ENVOY: &str = "rules for HTTP and TLS need Envoy, which this node does not have";

/// What may be sent to the ports of an element.
pub(super) enum Sent {
    Anything,
    Only(Requests),
    /// A part cannot be enforced.
    Nothing,
}

pub(super) fn take(fields: &mut Fields<'_>, ports: &[Port<'_>], context: &mut Context<'_>) -> Result<Sent, Refused> {
    let missed_before = context.missing.len();
    let [given, names, terminating, originating, listener] =
        ["rules", "serverNames", "terminatingTLS", "originatingTLS", "listener"].map(|name| fields.take(name));
    let requests = given.as_ref().map(|at| rules(at, ports, context)).transpose()?.flatten();
    let server_names = names.iter().map(PathValue::items).collect::<Result<Vec<_>, _>>()?.concat();
    let server_names = server_names.iter().map(PathValue::parse).collect::<Result<Vec<NamePattern>, _>>()?;
    let names = names.filter(|_| !server_names.is_empty());
    if let Some(names) = names.as_ref().filter(|_| requests.is_some() && terminating.is_none()) {
        return names.refuse("serverNames can stand beside rules only with terminatingTLS");
    }
    let mut secret = |at: &Option<PathValue<'_>>| at.as_ref().map_or(Ok(None), |at| tls(at, context));
    let mut proxied = ProxyRules {
        http: Vec::new(),
        server_names,
        terminating: secret(&terminating)?,
        originating: secret(&originating)?,
        listener: listener.as_ref().map_or(Ok(None), |at| context.tolerate(listener_ref(at, context)))?,
    };
    if let Some(listener) = &listener {
        if context.direction == Direction::Ingress || requests.is_some() {
            return listener.refuse("a listener is allowed only in egress, and not beside rules");
        }
        let owner = proxied.listener.as_ref().and_then(|named| named.config.made_for());
        if owner.is_some_and(|owner| !model::may_refer(context.namespace, owner, || false)) {
            let rule =
                "only a clusterwide policy may name the listener of another namespace's Ingress, Gateway or route";
            context.miss(listener, rule, NOTHING);
        } else if let Some(tls) = names.as_ref().or(terminating.as_ref()).or(originating.as_ref()) {
            context.miss(tls, "rules for TLS are not supported beside a listener", NOTHING);
        } else if context.options.gateway.as_ref().is_some_and(|options| !options.uses_configs()) {
            context.miss(listener, "a listener needs --enable-envoy-config, and Envoy", NOTHING);
        }
    }
    let tls = names.or(terminating).or(originating).or(listener);
    if let Some(tls) = &tls {
        let has_tcp =
            |(_, port): &Port<'_>| port.as_ref().is_some_and(|it| matches!(it.proto, Protocol::Tcp | Protocol::Any));
        if context.is_for_nodes || matches!(requests, Some(Requests::Dns(_))) || !ports.iter().all(has_tcp) {
            context.miss(
                tls,
                "rules for TLS and listeners are supported only for TCP of pods, and not beside DNS rules",
                NOTHING,
            );
        }
    }
    if context.missing.len() > missed_before {
        return Ok(Sent::Nothing);
    }
    let first = match (requests, tls) {
        (Some(Requests::Http(rules)), _) => {
            proxied.http.clone_from(&rules.http);
            given.map(|at| PathValue { path: format!("{}.http", at.path), ..at })
        }
        (Some(dns), _) => return Ok(Sent::Only(dns)),
        (None, None) => return Ok(Sent::Anything),
        (None, tls) => tls,
    };
    if let Some(first) = first.filter(|_| !context.options.policy.enable_l7_proxy) {
        context.miss(&first, NO_ENVOY, NOTHING);
    }
    Ok(Sent::Only(Requests::Http(Arc::new(proxied))))
}

fn listener_ref(at: &PathValue<'_>, context: &Context<'_>) -> Result<ListenerRef, Refused> {
    let mut fields = at.fields()?;
    let [config, name, priority] = ["envoyConfig", "name", "priority"].map(|name| fields.take(name));
    fields.finish()?;
    let (Some(config), Some(name)) = (config, name) else { return at.refuse("envoyConfig and name are required") };
    let priority = match priority.as_ref().map(|at| (at, at.value.as_u64())) {
        None | Some((_, Some(0))) => u8::MAX,
        Some((_, Some(number @ 1..=100))) => number as u8,
        Some((at, _)) => return at.refuse("expected a number from 1 to 100"),
    };
    let mut fields = config.fields()?;
    let [kind, object] = ["kind", "name"].map(|name| fields.take(name).map(|at| at.text()).transpose());
    fields.finish()?;
    let namespace = match kind? {
        None => context.namespace,
        Some(EnvoyConfigName::CLUSTERWIDE_KIND) => "",
        Some(EnvoyConfigName::KIND) if !context.namespace.is_empty() => context.namespace,
        Some(_) => {
            return config.refuse("kind must be CiliumClusterwideEnvoyConfig or, in a namespace, CiliumEnvoyConfig");
        }
    };
    let Some(object) = object? else { return config.refuse("name is required") };
    let config = EnvoyConfigName { namespace: namespace.into(), name: object.into() };
    Ok(ListenerRef { priority, config, name: name.text()?.to_owned() })
}

/// `None` if an error is tolerated.
fn tls(at: &PathValue<'_>, context: &mut Context<'_>) -> Result<Option<TlsSecret>, Refused> {
    let mut fields = at.fields()?;
    let Some(secret) = fields.take("secret") else { return at.refuse("secret is required") };
    let Some([certificate, private_key, trusted_ca]) = context.tolerate(keys_in_secret(fields))? else {
        return Ok(None);
    };
    let secret = http::secret(&secret, http::SecretUse::Tls, context)?;
    Ok(secret.map(|secret| TlsSecret { secret, certificate, private_key, trusted_ca }))
}

/// Those of the certificate, its private key and the authorities.
fn keys_in_secret(mut fields: Fields<'_>) -> Result<[Option<String>; 3], Refused> {
    let mut key = |name| fields.take(name).map(|at| at.text().map(str::to_owned)).transpose();
    let keys = [key("certificate")?, key("privateKey")?, key("trustedCA")?];
    fields.finish()?;
    Ok(keys.map(|key| key.filter(|key| !key.is_empty())))
}

fn rules(at: &PathValue<'_>, ports: &[Port<'_>], context: &mut Context<'_>) -> Result<Option<Requests>, Refused> {
    if let Some(removed) = ["kafka", "l7proto", "l7"].into_iter().find(|name| !at.value[name].is_null()) {
        let rule =
            "Cilium 1.20 has removed rules for Kafka and other protocols: remove `rules` to allow the whole port";
        return Err(Refused::at(format!("{}.{removed}", at.path), rule));
    }
    let mut fields = at.fields()?;
    let (http, dns) = (fields.take("http"), fields.take("dns"));
    fields.finish()?;
    let is_ingress = context.direction == Direction::Ingress;
    let (list, requests) = match (http, dns) {
        (Some(_), Some(_)) => return at.refuse("http and dns cannot be in one element: write an element for each"),
        (Some(list), None) if !list.items()?.is_empty() => {
            if context.is_for_nodes {
                return list.refuse("a policy for nodes cannot have HTTP rules");
            }
            let http = list.items()?.iter().map(|at| http::rule(at, context)).collect::<Result<_, _>>()?;
            (list.clone(), Requests::Http(Arc::new(ProxyRules { http, ..ProxyRules::default() })))
        }
        (None, Some(list)) if !list.items()?.is_empty() => {
            if is_ingress || ports.is_empty() {
                return list.refuse("DNS rules are allowed only in egress, beside a port such as 53");
            }
            if context.is_for_nodes {
                context.miss(&list, "DNS rules are not supported for nodes", NOTHING);
            }
            (list.clone(), Requests::Dns(list.items()?.iter().map(name_pattern).collect::<Result<_, _>>()?))
        }
        _ => return Ok(None),
    };
    for (at, port) in ports {
        match (port.as_ref().map(|port| (port.proto, &port.ports)), &requests) {
            (None | Some((_, Ports::Range(0, _))), _) => {
                return at.refuse(format!("{} needs a port other than 0", list.path));
            }
            (Some((_, Ports::Range(first, last))), Requests::Dns(_)) if first != last => {
                return at.refuse("DNS rules cannot have a range of ports");
            }
            (Some((proto, _)), Requests::Http(_)) if proto != Protocol::Tcp => {
                return at.refuse("HTTP rules need `protocol: TCP`");
            }
            _ => {}
        }
    }
    Ok(Some(requests))
}

/// Parses an element of `toFQDNs` or of `rules.dns`.
pub(super) fn name_pattern(at: &PathValue<'_>) -> Result<NamePattern, Refused> {
    let mut fields = at.fields()?;
    let (name, pattern) = (fields.take("matchName"), fields.take("matchPattern"));
    fields.finish()?;
    match (name, pattern) {
        (Some(name), None) if name.text()?.contains('*') => name.refuse("a name with * belongs into matchPattern"),
        (Some(one), None) | (None, Some(one)) => one.parse(),
        _ => at.refuse("exactly one of matchName and matchPattern is required"),
    }
}
