//! Parses documents of the kind PolicyTest.

use k8s::strict::{Fields, PathValue};
use k8s::{Document, Refused};
use model::{HttpRequest, PortProto, Protocol};
use policy::explain::Request;

use crate::{Flow, Settings};

pub(crate) const API_VERSION: &str = "causeway.io/v1alpha1";
pub(crate) const KIND: &str = "PolicyTest";

pub(crate) struct PolicyTest {
    pub(crate) name: String,
    pub(crate) settings: Settings,
    pub(crate) cases: Vec<Case>,
}

pub(crate) struct Case {
    /// Its path in the document.
    pub(crate) path: String,
    pub(crate) flow: Flow,
    pub(crate) is_allowed: bool,
}

/// Whether a document is meant as a test. A misspelt one must not be skipped like an object of another project.
pub(crate) fn is_test(document: &Document) -> bool {
    let text = |field: &str| document.value[field].as_str().unwrap_or_default();
    text("apiVersion").starts_with("causeway.io") || text("kind").eq_ignore_ascii_case(KIND)
}

pub(crate) fn parse(document: &Document) -> Result<PolicyTest, Refused> {
    let value = &document.value;
    if value["apiVersion"] != API_VERSION || value["kind"] != KIND {
        return Err(Refused::at(
            "",
            format!("there is no such kind: write apiVersion: {API_VERSION} and kind: {KIND}"),
        ));
    }
    let spec = PathValue::spec(value)?;
    let mut fields = spec.fields()?;
    let mut settings = Settings::default();
    if let Some(cluster) = fields.take("cluster") {
        settings.cluster = cluster.parse()?;
    }
    if let Some(enable) = fields.take("enablePolicy") {
        settings.enable = enable.parse()?;
    }
    if let Some(local) = fields.take("defaultLocalCluster") {
        settings.default_local_cluster = local.boolean()?;
    }
    settings.host_firewall = fields.switch("hostFirewall")?;
    let cases = fields.list("flows", case)?;
    fields.finish()?;
    if cases.is_empty() {
        return spec.refuse("flows is required, with at least one flow");
    }
    Ok(PolicyTest { name: value["metadata"]["name"].as_str().unwrap_or_default().to_owned(), settings, cases })
}

fn case(at: &PathValue<'_>) -> Result<Case, Refused> {
    let mut fields = at.fields()?;
    let [from, to, verdict, port, protocol, icmp, icmpv6, http, dns] =
        ["from", "to", "verdict", "port", "protocol", "icmp", "icmpv6", "http", "dns"].map(|name| fields.take(name));
    fields.finish()?;
    let (Some(from), Some(to), Some(verdict)) = (from, to, verdict) else {
        return at.refuse("from, to and verdict are required");
    };
    let is_allowed = match verdict.text()? {
        "allowed" => true,
        "denied" => false,
        other => return verdict.refuse(format!("{other:?} is neither allowed nor denied")),
    };
    let port = match (port, icmp, icmpv6, protocol) {
        (Some(port), None, None, protocol) => {
            let proto = protocol.as_ref().map_or(Ok(Protocol::Tcp), PathValue::parse)?;
            if ![Protocol::Tcp, Protocol::Udp, Protocol::Sctp].contains(&proto) {
                return at.refuse("a port has the protocol TCP, UDP or SCTP; for ICMP write icmp: TYPE");
            }
            PortProto::new(number(&port, 1, u16::MAX)?, proto)
        }
        (None, Some(kind), None, None) => PortProto::new(number(&kind, 0, 255)?, Protocol::Icmp),
        (None, None, Some(kind), None) => PortProto::new(number(&kind, 0, 255)?, Protocol::Icmpv6),
        _ => return at.refuse("exactly one of port, icmp and icmpv6 is required, and only port has a protocol"),
    };
    let request = match (http, dns, port.proto) {
        (None, None, _) => None,
        (Some(http), None, Protocol::Tcp) => Some(Request::Http(http_request(http.fields()?, to.text()?)?)),
        (None, Some(name), Protocol::Tcp | Protocol::Udp) => Some(Request::Dns(name.text()?.to_owned())),
        _ => return at.refuse("a flow has either http, over TCP, or dns, over TCP or UDP"),
    };
    Ok(Case { path: at.path.clone(), flow: Flow { from: from.parse()?, to: to.parse()?, port, request }, is_allowed })
}

fn number(at: &PathValue<'_>, least: u16, most: u16) -> Result<u16, Refused> {
    let text = at.value.as_str().map_or_else(|| at.value.to_string(), str::to_owned);
    let number = text.parse().ok().filter(|number| (least..=most).contains(number));
    number.map_or_else(|| at.refuse(format!("{text:?} is not a number from {least} to {most}")), Ok)
}

fn http_request(mut fields: Fields<'_>, to: &str) -> Result<HttpRequest, Refused> {
    let mut text = |name, default| fields.take(name).map_or(Ok(default), |at| at.text()).map(str::to_owned);
    let (method, path, host) = (text("method", "GET")?, text("path", "/")?, text("host", to)?);
    let headers = fields.take("headers").map(|at| at.entries()).transpose()?.unwrap_or_default();
    let headers = headers.iter().map(|(name, value)| Ok(((*name).to_owned(), value.text()?.to_owned())));
    let headers = headers.collect::<Result<_, Refused>>()?;
    fields.finish().map(|()| HttpRequest { method, path, host, headers })
}
