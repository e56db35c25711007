//! Parses Ingresses and IngressClasses.

mod annotations;
mod snippet;

use std::sync::Arc;

use k8s_openapi::api::networking::v1;
use model::{HttpPattern, Ingress, IngressPath, IngressTls, PathMatch, SecretName, ServiceName, ServiceRef};
use serde_json::Value;

use super::{ObjectKey, metadata};
use crate::spelling::unknown;
use crate::{ParseOptions, Refused, Remark};

/// Limit of the expressions of one Ingress, in instructions. Each is compiled three times, and all requests of the node wait.
const MAX_EXPRESSIONS: usize = 50_000;
/// Limit of its paths, and of its hosts for TLS.
const MAX_PATHS: usize = 1000;

const PORTABLE: &str =
    "uses more than an Ingress may: ASCII, plain classes and groups, the flag i, and counts up to 1,000";

/// The class that an Ingress names.
pub fn class_of(value: &Value) -> Option<&str> {
    let old = value["metadata"]["annotations"]["kubernetes.io/ingress.class"].as_str();
    old.or(value["spec"]["ingressClassName"].as_str()).filter(|class| !class.is_empty())
}

/// What a refused Ingress names, as one with a rule for each host. `None` for one of another class.
pub fn claims_of(value: &Value) -> Option<Ingress> {
    if class_of(value).is_some_and(|class| class != Ingress::CLASS) {
        return None;
    }
    let namespace = value["metadata"]["namespace"].as_str()?;
    let nowhere = ServiceRef { service: ServiceName::try_new(namespace, "none").ok()?, port: String::new() };
    let rule = |host: &str| IngressPath {
        host: Some(host.to_owned()),
        path: PathMatch::Prefix(String::new()),
        backend: nowhere.clone(),
    };
    let of_rules = value["spec"]["rules"].as_array().into_iter().flatten().map(|rule| &rule["host"]);
    let of_tls = value["spec"]["tls"].as_array().into_iter().flatten().filter_map(|tls| tls["hosts"].as_array());
    Some(Ingress {
        namespace: namespace.into(),
        name: value["metadata"]["name"].as_str()?.into(),
        annotations: serde_json::from_value(value["metadata"]["annotations"].clone()).unwrap_or_default(),
        paths: of_rules.chain(of_tls.flatten()).filter_map(Value::as_str).map(rule).collect(),
        ..Ingress::default()
    })
}

pub(super) fn is_default_class(value: &Value) -> bool {
    value["metadata"]["annotations"]["ingressclass.kubernetes.io/is-default-class"] == "true"
}

pub(super) fn parse(value: &Value, key: &ObjectKey, options: &ParseOptions) -> Result<(Ingress, Vec<Remark>), Refused> {
    read(value, key, options).map_err(|mut refused| {
        let all = serde_json::from_value(value["metadata"]["annotations"].clone()).unwrap_or_default();
        if let Some((_, name)) = annotations::guard(&all) {
            refused.rule += &format!(". Its annotation {name} guards NOTHING meanwhile");
        }
        refused
    })
}

fn read(value: &Value, key: &ObjectKey, options: &ParseOptions) -> Result<(Ingress, Vec<Remark>), Refused> {
    let object: v1::Ingress = metadata::typed(value)?;
    let mut remarks = metadata::misspelt::<v1::Ingress>(value);
    remarks.extend(unknown::<v1::IngressSpec>(&value["spec"], "spec"));
    let (spec, annotations) = (object.spec.unwrap_or_default(), object.metadata.annotations.unwrap_or_default());
    let mut ingress = Ingress {
        namespace: Arc::clone(&key.namespace),
        name: Arc::clone(&key.name),
        uid: object.metadata.uid.unwrap_or_default(),
        created: value["metadata"]["creationTimestamp"].as_str().unwrap_or_default().to_owned(),
        has_class: class_of(value).is_some(),
        labels: object.metadata.labels.unwrap_or_default(),
        settings: annotations::parse(&annotations, options, &mut remarks)?,
        annotations,
        default_backend: spec.default_backend.map(|it| backend(&it, key, "spec.defaultBackend")).transpose()?,
        ..Ingress::default()
    };
    let mut expressions = 0_usize;
    for (index, rule) in spec.rules.iter().flatten().enumerate() {
        let at = format!("spec.rules[{index}]");
        remarks.extend(unknown::<v1::IngressRule>(&value["spec"]["rules"][index], &at));
        let host =
            rule.host.as_deref().filter(|it| !it.is_empty()).map(|it| host(it, &format!("{at}.host"))).transpose()?;
        if rule.http.as_ref().is_none_or(|http| http.paths.is_empty()) {
            ingress.bare_hosts.extend(host.clone());
        }
        for (index, given) in rule.http.iter().flat_map(|http| &http.paths).enumerate() {
            let at = format!("{at}.http.paths[{index}]");
            let path = path(given, &at, &mut remarks)?;
            if let PathMatch::Expression(pattern) = &path {
                expressions = expressions.saturating_add(pattern.size());
            }
            if expressions > MAX_EXPRESSIONS || ingress.paths.len() == MAX_PATHS {
                return Err(Refused::at(
                    at,
                    format!("an Ingress may have {MAX_PATHS} paths, and fewer with large expressions: split it"),
                ));
            }
            if ingress.settings.is_passthrough && !["", "/"].contains(&given.path.as_deref().unwrap_or_default()) {
                return Err(Refused::at(format!("{at}.path"), "with tls-passthrough Envoy sees no path: write /"));
            }
            ingress.paths.push(IngressPath {
                host: host.clone(),
                path,
                backend: backend(&given.backend, key, &format!("{at}.backend"))?,
            });
        }
    }
    for (index, tls) in spec.tls.iter().flatten().enumerate() {
        let at = format!("spec.tls[{index}]");
        remarks.extend(unknown::<v1::IngressTLS>(&value["spec"]["tls"][index], &at));
        let hosts = tls.hosts.iter().flatten().map(|it| host(it, &format!("{at}.hosts"))).collect::<Result<_, _>>()?;
        let secret = tls
            .secret_name
            .as_deref()
            .filter(|name| !name.is_empty())
            .map(|name| SecretName::try_new(&key.namespace, name));
        ingress.tls.push(IngressTls {
            hosts,
            secret: secret.transpose().map_err(|rule| Refused::at(format!("{at}.secretName"), rule))?,
        });
    }
    if ingress.tls.iter().map(|tls| tls.hosts.len().max(1)).sum::<usize>() > MAX_PATHS {
        return Err(Refused::at("spec.tls", format!("an Ingress may have {MAX_PATHS} hosts: split it")));
    }
    if ingress.settings.is_passthrough && ingress.default_backend.is_some() {
        return Err(Refused::at("spec.defaultBackend", "with tls-passthrough write a rule without a host instead"));
    }
    Ok((ingress, remarks))
}

fn is_label(text: &str) -> bool {
    (1..=63).contains(&text.len()) && text.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
}

fn host(text: &str, at: &str) -> Result<String, Refused> {
    match text.len() <= 253 && text.strip_prefix("*.").unwrap_or(text).split('.').all(is_label) {
        true => Ok(text.to_owned()),
        false => Err(Refused::at(
            at,
            format!("{text:?} is no host name: write one in lower case and without a port, which may begin with *."),
        )),
    }
}

fn path(given: &v1::HTTPIngressPath, at: &str, remarks: &mut Vec<Remark>) -> Result<PathMatch, Refused> {
    let (text, at) = (given.path.as_deref().unwrap_or_default(), format!("{at}.path"));
    let is_path =
        text.starts_with('/') && !text.contains(|it: char| it.is_control() || it.is_whitespace() || "?#".contains(it));
    match given.path_type.as_str() {
        _ if xds::may_read_environment(text) => Err(Refused::at(at, "it is a command for Envoy: write % as %25")),
        "ImplementationSpecific" if text.is_empty() => Ok(PathMatch::Prefix(String::new())),
        "ImplementationSpecific" => {
            if text == "/" {
                let rule = "with ImplementationSpecific it is a regular expression, and matches only / itself: write pathType: Prefix";
                remarks.push(Remark { path: at.clone(), rule: rule.to_owned(), degrades: false });
            }
            let pattern = text.parse::<HttpPattern>().map_err(|error| Refused::at(&at, error.to_string()))?;
            // One that Envoy refuses would take the routes of all shared Ingresses with it.
            match pattern.is_portable() {
                true if pattern.fits_envoy() => Ok(PathMatch::Expression(pattern)),
                true => Err(Refused::at(at, "this expression is too large for Envoy: use lower counts")),
                false => Err(Refused::at(at, format!("{text:?} {PORTABLE}"))),
            }
        }
        "Exact" | "Prefix" if !is_path => {
            Err(Refused::at(at, format!("{text:?} must begin with /, and have no blank, ? or #")))
        }
        "Exact" => Ok(PathMatch::Exact(escaped(text))),
        "Prefix" => Ok(PathMatch::Prefix(escaped(text.trim_end_matches('/')))),
        other => Err(Refused::at(
            format!("{at}Type"),
            format!("{other:?} is none of Exact, Prefix and ImplementationSpecific"),
        )),
    }
}

/// A path as Envoy has it after it has normalised a request.
fn escaped(path: &str) -> String {
    let escape = |byte: u8| match byte {
        0x80.. | b'"' | b'<' | b'>' | b'^' | b'`' | b'{' | b'|' | b'}' => format!("%{byte:02X}"),
        _ => char::from(byte).to_string(),
    };
    path.bytes().map(escape).collect()
}

fn backend(given: &v1::IngressBackend, key: &ObjectKey, at: &str) -> Result<ServiceRef, Refused> {
    let Some(named) = &given.service else {
        return Err(Refused::at(at, "service is required: a resource is not supported"));
    };
    let service = ServiceName::try_new(&key.namespace, &named.name).ok().filter(|_| is_label(&named.name));
    let rule = || format!("no Service can be named {:?}: names have a-z, 0-9 and -", named.name);
    let service = service.ok_or_else(|| Refused::at(format!("{at}.service.name"), rule()))?;
    let port = named.port.as_ref().and_then(|port| match port.number.filter(|number| *number != 0) {
        Some(number) => u16::try_from(number).ok().map(|number| number.to_string()),
        None => port.name.as_deref().filter(|name| is_label(name)).map(str::to_owned),
    });
    let port = port
        .ok_or_else(|| Refused::at(format!("{at}.service.port"), "a number from 1 to 65535, or a name, is required"))?;
    Ok(ServiceRef { service, port })
}
