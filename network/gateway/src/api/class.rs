//! The GatewayClasses that are ours, with their parameters.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::spec::{AccessLog, Class, Parameters};
use super::status::Fault;
use super::{CONTROLLER, Object, Options, Spec, Status, kind};
use crate::listener::Settings;

/// The features whose conformance tests pass, in order. `cargo xtask test --gateway` runs the tests of exactly these.
pub const FEATURES: [&str; 46] = [
    "BackendTLSPolicy",
    "BackendTLSPolicySANValidation",
    "GRPCRoute",
    "GRPCRouteNamedRouteRule",
    "Gateway",
    "GatewayAddressEmpty",
    "GatewayBackendClientCertificate",
    "GatewayFrontendClientCertificateValidation",
    "GatewayFrontendClientCertificateValidationInsecureFallback",
    "GatewayHTTPListenerIsolation",
    "GatewayHTTPSListenerDetectMisdirectedRequests",
    "GatewayInfrastructurePropagation",
    "GatewayPort8080",
    "GatewayStaticAddresses",
    "HTTPRoute",
    "HTTPRoute303RedirectStatusCode",
    "HTTPRoute307RedirectStatusCode",
    "HTTPRoute308RedirectStatusCode",
    "HTTPRouteBackendProtocolH2C",
    "HTTPRouteBackendProtocolWebSocket",
    "HTTPRouteBackendRequestHeaderModification",
    "HTTPRouteBackendTimeout",
    "HTTPRouteCORS",
    "HTTPRouteDestinationPortMatching",
    "HTTPRouteHostRewrite",
    "HTTPRouteMethodMatching",
    "HTTPRouteNamedRouteRule",
    "HTTPRouteParentRefPort",
    "HTTPRoutePathRedirect",
    "HTTPRoutePathRewrite",
    "HTTPRoutePortRedirect",
    "HTTPRouteQueryParamMatching",
    "HTTPRouteRequestMirror",
    "HTTPRouteRequestMultipleMirrors",
    "HTTPRouteRequestPercentageMirror",
    "HTTPRouteRequestTimeout",
    "HTTPRouteResponseHeaderModification",
    "HTTPRouteRetry",
    "HTTPRouteSchemeRedirect",
    "ListenerSet",
    "ReferenceGrant",
    "TCPRoute",
    "TLSRoute",
    "TLSRouteModeMixed",
    "TLSRouteModeTerminate",
    "UDPRoute",
];

/// By name.
pub(super) type Classes<'a> = BTreeMap<&'a str, Result<Parameters, Fault>>;

pub(super) fn accept<'a>(objects: &[&'a Object], options: &Options, statuses: &mut Vec<Status>) -> Classes<'a> {
    let (mut known, mut classes) = (BTreeMap::new(), Classes::new());
    for Object { meta, spec } in objects {
        if let Spec::Parameters(parameters) = spec {
            let checked = check(parameters).map(|()| parameters).map_err(|why| Fault::new("InvalidParameters", why));
            statuses.push(meta.status(json!({"conditions": [meta.unless("Accepted", checked.as_ref().err())]})));
            known.insert((&*meta.namespace, &*meta.name), checked);
        }
    }
    for Object { meta, spec } in objects {
        let Spec::Class(class) = spec else { continue };
        if class.controller_name == CONTROLLER {
            let parameters = parameters_of(class, &known).map_err(|fault| fault.at("spec.parametersRef"));
            let features = FEATURES.iter().filter(|it| is_on(it, options)).map(|name| json!({"name": name}));
            let accepted = meta.unless("Accepted", parameters.as_ref().err());
            statuses
                .push(meta.status(json!({"conditions": [accepted], "supportedFeatures": Vec::from_iter(features)})));
            classes.insert(&meta.name, parameters);
        }
    }
    classes
}

/// What all listeners of a class's Gateways have in common.
pub(super) fn settings(parameters: &Parameters, options: &Options) -> Settings {
    let logs = |target: &str| {
        let is_meant = |log: &&AccessLog| {
            log.targets.iter().any(|it| it == target) || (log.targets.is_empty() && target == "HTTP")
        };
        parameters.telemetry.access_logs.iter().filter(is_meant).map(format).collect()
    };
    Settings {
        expects_proxy_protocol: options.enable_gateway_api_proxy_protocol,
        trusted_hops: options.gateway_api_xff_num_trusted_hops,
        ignores_peer: !options.gateway_api_use_remote_address,
        is_transparent: false,
        translates_grpc_web: parameters.http_options.grpc_web_translation.enabled.unwrap_or(true),
        has_cors: true,
        ignores_host_dot: options.defaults.have(model::NewDefault::HostOwners),
        server_header: parameters.envoy.server_header_transformation.clone(),
        request_logs: logs("HTTP"),
        connection_logs: logs("TCP"),
    }
}

fn is_on(feature: &str, options: &Options) -> bool {
    match feature {
        "GatewayHTTPSListenerDetectMisdirectedRequests" => options.enable_gateway_api_alpn,
        "HTTPRouteBackendProtocolH2C" => options.follows_app_protocol(),
        "GatewayStaticAddresses" | "UDPRoute" => !options.gateway_api_hostnetwork_enabled,
        _ => true,
    }
}

fn parameters_of(
    class: &Class,
    known: &BTreeMap<(&str, &str), Result<&Parameters, Fault>>,
) -> Result<Parameters, Fault> {
    let Some(named) = &class.parameters_ref else { return Ok(Parameters::default()) };
    let invalid = |why: String| Fault::new("InvalidParameters", why);
    if named.kind_or("", "") != ("cilium.io", kind::PARAMETERS) {
        return Err(invalid(format!("only a {} of the group cilium.io is supported", kind::PARAMETERS)));
    }
    let (namespace, name) = (named.namespace_or(""), named.name.as_str());
    let found = known.get(&(namespace, name)).cloned();
    found.ok_or_else(|| invalid(format!("there is no {} {namespace}/{name}", kind::PARAMETERS)))?.cloned()
}

fn check(Parameters { service, telemetry, envoy, .. }: &Parameters) -> Result<(), String> {
    let one_of = |path: &str, word: Option<&String>, known: &[&str]| match word {
        Some(word) if !known.contains(&word.as_str()) => {
            Err(format!("spec.{path}: {word:?} is not supported: write {}", known.join(" or ")))
        }
        _ => Ok(()),
    };
    one_of("service.type", service.r#type.as_ref(), &["LoadBalancer", "NodePort"])?;
    one_of("service.externalTrafficPolicy", service.external_traffic_policy.as_ref(), &["Cluster", "Local"])?;
    one_of("service.loadBalancerSourceRangesPolicy", service.load_balancer_source_ranges_policy.as_ref(), &["Allow"])?;
    let transformations = ["OVERWRITE", "APPEND_IF_ABSENT", "PASS_THROUGH"];
    one_of("envoy.serverHeaderTransformation", envoy.server_header_transformation.as_ref(), &transformations)?;
    for (index, log) in telemetry.access_logs.iter().enumerate() {
        let at = format!("telemetry.accessLogs[{index}]");
        one_of(&format!("{at}.format"), Some(&log.format), &["JSON", "Text"])?;
        log.targets.iter().try_for_each(|target| one_of(&format!("{at}.targets"), Some(target), &["HTTP", "TCP"]))?;
        if log.json.values().chain([&log.text]).any(|text| xds::may_read_environment(text)) {
            return Err(format!("spec.{at}: %ENVIRONMENT% is not allowed: remove it"));
        }
    }
    Ok(())
}

fn format(log: &AccessLog) -> Value {
    match log.format.as_str() {
        "JSON" if log.json.is_empty() => json!({"json_format": {
            "start_time": "%START_TIME%", "method": "%REQ(:METHOD)%", "authority": "%REQ(:AUTHORITY)%", "path": "%REQ(:PATH)%",
            "response_code": "%RESPONSE_CODE%", "response_flags": "%RESPONSE_FLAGS%", "duration": "%DURATION%",
            "client": "%DOWNSTREAM_REMOTE_ADDRESS%", "upstream_host": "%UPSTREAM_HOST%",
        }}),
        "JSON" => json!({"json_format": log.json}),
        _ if log.text.is_empty() => Value::Null,
        _ => json!({"text_format_source": {"inline_string": format!("{}\n", log.text.trim_end())}}),
    }
}
