//! Parses CiliumLocalRedirectPolicies.

use std::net::IpAddr;

use model::{PortProto, Protocol, RedirectFrontend, RedirectPolicy, RedirectPort, ServiceName};
use serde_json::Value;

use super::policy::selector;
use crate::Refused;
use crate::strict::{Fields, PathValue};

const MAX_PORTS: usize = 64;

pub(super) fn parse(value: &Value, name: ServiceName) -> Result<RedirectPolicy, Refused> {
    let policy = PathValue::spec(value)?.object(|spec| {
        let (frontend, ports) =
            spec.require("redirectFrontend")?.object(|fields| frontend(fields, name.namespace()))?;
        let (backends, backend_ports) = spec.require("redirectBackend")?.object(|fields| {
            Ok((
                selector::plain(Some(fields.require("localEndpointSelector")?))?,
                self::ports(&fields.require("toPorts")?)?,
            ))
        })?;
        spec.take("description").map(|at| at.text()).transpose()?;
        let skips_backends = spec.switch("skipRedirectFromBackend")?;
        Ok(RedirectPolicy { name, frontend, ports, backends, backend_ports, skips_backends })
    })?;
    match policy.ports.iter().find(|port| policy.backend_port(port).is_none()) {
        Some(RedirectPort { port, .. }) => Err(Refused::at(
            "spec.redirectBackend.toPorts",
            format!(
                "none is for the frontend's port {port}: both need the same protocol and, among several, the same name"
            ),
        )),
        None => Ok(policy),
    }
}

fn frontend(fields: &mut Fields<'_>, own: &str) -> Result<(RedirectFrontend, Vec<RedirectPort>), Refused> {
    let address = fields.object("addressMatcher", |matcher| {
        let at = matcher.require("ip")?;
        let ip = at.parse::<IpAddr>()?.to_canonical();
        if ip.is_unspecified() || ip.is_multicast() || ip.is_loopback() {
            return at.refuse("an unspecified, multicast or loopback address cannot be redirected");
        }
        Ok((RedirectFrontend::Address(ip), ports(&matcher.require("toPorts")?)?))
    })?;
    let service = fields.object("serviceMatcher", |matcher| {
        let (name, namespace) = (matcher.require("serviceName")?, matcher.require("namespace")?);
        if namespace.text()? != own {
            return namespace.refuse(format!("a policy redirects only Services of its own namespace, which is {own}"));
        }
        let name = ServiceName::try_new(own, name.text()?).or_else(|error| name.refuse(error.to_string()))?;
        let listed = matcher.take("toPorts").filter(|at| at.value.as_array().is_none_or(|all| !all.is_empty()));
        Ok((RedirectFrontend::Service(name), listed.map(|at| ports(&at)).transpose()?.unwrap_or_default()))
    })?;
    address.xor(service).map_or_else(|| fields.refuse("it has one of addressMatcher and serviceMatcher"), Ok)
}

fn ports(at: &PathValue<'_>) -> Result<Vec<RedirectPort>, Refused> {
    if at.value.as_array().is_some_and(|all| !(1..=MAX_PORTS).contains(&all.len())) {
        return at.refuse(format!("expected 1 to {MAX_PORTS} ports"));
    }
    let port = |fields: &mut Fields<'_>| {
        let (number, protocol) = (fields.require("port")?, fields.require("protocol")?);
        let Some(port) = number.text()?.parse().ok().filter(|port| *port > 0) else {
            return number.refuse("not a port from 1 to 65535");
        };
        let proto = match protocol.text()? {
            "TCP" => Protocol::Tcp,
            "UDP" => Protocol::Udp,
            other => return protocol.refuse(format!("{other:?} is neither TCP nor UDP")),
        };
        let name = fields.take("name").map(|at| at.text()).transpose()?.unwrap_or_default().to_owned();
        Ok(RedirectPort { name, port: PortProto::new(port, proto) })
    };
    at.items()?.iter().map(|item| item.object(port)).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_policy_stays_in_its_namespace_and_each_port_has_a_backend() {
        let ports = json!([{"port": "53", "protocol": "UDP"}]);
        let error = |frontend: Value| {
            let spec = json!({"redirectFrontend": frontend, "redirectBackend": {"localEndpointSelector": {}, "toPorts": ports}});
            let parsed = parse(&json!({"spec": spec}), ServiceName::try_new("shop", "dns").unwrap());
            parsed.err().map(|error| error.to_string()).unwrap_or_default()
        };
        assert_eq!(error(json!({"addressMatcher": {"ip": "192.0.2.1", "toPorts": ports}})), "");
        for (frontend, said) in [
            (json!({"serviceMatcher": {"namespace": "kube-system", "serviceName": "kube-dns"}}), "its own namespace"),
            (
                json!({"addressMatcher": {"ip": "192.0.2.1", "toPorts": [{"port": "53", "protocol": "TCP"}]}}),
                "port 53/TCP",
            ),
            (json!({"addressMatcher": {"ip": "127.0.0.53", "toPorts": ports}}), "loopback"),
            (json!({}), "one of addressMatcher"),
        ] {
            assert!(error(frontend.clone()).contains(said), "{}", error(frontend));
        }
    }
}
