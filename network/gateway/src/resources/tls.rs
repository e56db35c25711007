//! The sockets that end TLS of clients, and that begin it towards backends.

use model::SecretName;
use serde_json::{Value, json};
use xds::typed;

use super::clusters::Used;
use crate::listener::{Origination, Protocol, Termination};

/// Where Debian, Ubuntu and Envoy's image have them.
const SYSTEM_AUTHORITIES: &str = "/etc/ssl/certs/ca-certificates.crt";

pub(super) fn terminating(tls: &Termination, used: &mut Used) -> Value {
    let mut context = json!({"common_tls_context": with_certificates(&tls.certificates)});
    if tls.offers_http2 {
        context["common_tls_context"]["alpn_protocols"] = json!(["h2", "http/1.1"]);
    }
    if let Some((authorities, is_required)) = &tls.clients {
        let verification = if *is_required { "VERIFY_TRUST_CHAIN" } else { "ACCEPT_UNTRUSTED" };
        context["common_tls_context"]["combined_validation_context"] = json!({
            "default_validation_context": {"trust_chain_verification": verification},
            "validation_context_sds_secret_config": used.authorities(authorities),
        });
        context["require_client_certificate"] = (*is_required).into();
    }
    socket("DownstreamTlsContext", context)
}

pub(super) fn originating(tls: &Origination, protocol: Protocol, used: &mut Used) -> Value {
    let name = |(kind, name): &(&str, String)| json!({"san_type": kind, "matcher": {"exact": name}});
    let mut validation = json!({"match_typed_subject_alt_names": Vec::from_iter(tls.names.iter().map(name))});
    let mut common = with_certificates(tls.certificate.as_slice());
    if let Some(authorities) = &tls.authorities {
        common["combined_validation_context"] = json!({
            "default_validation_context": validation, "validation_context_sds_secret_config": used.authorities(authorities),
        });
    } else {
        validation["trusted_ca"] = json!({"filename": SYSTEM_AUTHORITIES});
        common["validation_context"] = validation;
    }
    common["tls_params"] = json!({"tls_maximum_protocol_version": "TLSv1_3"});
    if protocol == Protocol::Http2 {
        common["alpn_protocols"] = json!(["h2"]);
    }
    socket("UpstreamTlsContext", json!({"common_tls_context": common, "sni": tls.server_name}))
}

fn with_certificates(secrets: &[SecretName]) -> Value {
    json!({"tls_certificate_sds_secret_configs": Vec::from_iter(secrets.iter().map(|it| json!({"name": it.to_string()})))})
}

fn socket(message: &str, context: Value) -> Value {
    let config = typed(&format!("extensions.transport_sockets.tls.v3.{message}"), context);
    json!({"name": "envoy.transport_sockets.tls", "typed_config": config})
}
