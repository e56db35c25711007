//! Explains why a client refused the certificate of a server.

use std::{fmt, path::Path, sync::Arc};

use rustls::pki_types::{CertificateDer, pem::PemObject};
use x509_parser::prelude::{ASN1Time, FromDer, X509Certificate, X509Version};

/// The result of [`names_of`] for a certificate without names.
const NO_NAME: &str = "no name";

/// The server's side of a handshake, recorded even if the client refuses it.
#[derive(Debug, Default)]
pub struct Shown {
    pub server: Vec<CertificateDer<'static>>,
    /// Names of the authorities from which the server accepts client certificates.
    pub accepts: Vec<String>,
}

impl Shown {
    /// The problem with the server's certificate, for a client that connected to `host` and trusts `ca`.
    pub fn fault(&self, host: &str, ca: Option<(&Path, &str)>) -> Option<String> {
        let leaf = self.server.first()?;
        let (_, certificate) = X509Certificate::from_der(leaf).ok()?;
        let (subject, now) = (certificate.subject(), ASN1Time::now());
        let validity = certificate.validity();
        if now > validity.not_after {
            let until = validity.not_after;
            return Some(format!("the server's certificate ({subject}) expired on {until}; now it is {now}"));
        }
        if now < validity.not_before {
            let from = validity.not_before;
            return Some(format!("the server's certificate ({subject}) is not valid before {from}; now it is {now}"));
        }
        let name = rustls::pki_types::ServerName::try_from(host.to_owned()).ok()?;
        let (path, text) = ca?;
        let mut roots = rustls::RootCertStore::empty();
        let authorities: Vec<_> = CertificateDer::pem_slice_iter(text.as_bytes()).flatten().collect();
        // Authorities that are not valid now are not trusted.
        let end = |der: &CertificateDer<'_>| {
            X509Certificate::from_der(der).ok().map(|(_, one)| one.validity().not_after).filter(|end| now > *end)
        };
        roots.add_parsable_certificates(authorities.iter().filter(|der| end(der).is_none()).cloned());
        let provider = Arc::new(crate::crypto_provider());
        let verifier = rustls::client::WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider);
        let verifier = verifier.build().ok()?;
        let time = rustls::pki_types::UnixTime::now();
        use rustls::client::danger::ServerCertVerifier;
        match verifier.verify_server_cert(leaf, &self.server[1..], &name, &[], time).err()? {
            rustls::Error::InvalidCertificate(why) => Some(match why {
                rustls::CertificateError::UnknownIssuer | rustls::CertificateError::BadSignature => {
                    let named = |der: &CertificateDer<'_>| {
                        let subject = subject_of(der)?;
                        Some(end(der).map_or(subject.clone(), |end| format!("{subject}, which expired on {end}")))
                    };
                    let trusted: Vec<String> = authorities.iter().filter_map(named).collect();
                    let (issuer, trusted) = (certificate.issuer(), trusted.join("; "));
                    let path = path.display();
                    format!(
                        "the server's certificate ({subject}) was issued by {issuer}, and trusted-ca-file {path} holds \
                         {trusted}"
                    )
                }
                rustls::CertificateError::NotValidForName | rustls::CertificateError::NotValidForNameContext { .. } => {
                    let names = names_of(&certificate).join(", ");
                    let hint = match names.as_str() {
                        NO_NAME => "; only names in subjectAltName count, not the common name",
                        _ => "",
                    };
                    format!("the server's certificate ({subject}) is for {names}, and the endpoint says {host}{hint}")
                }
                _ if certificate.version != X509Version::V3 => {
                    let version = certificate.version.0.saturating_add(1);
                    format!(
                        "the server's certificate ({subject}) is of X.509 version {version}, and TLS takes version 3 only: \
                         have it issued with subjectAltName={host}"
                    )
                }
                _ if certificate.is_ca() => format!(
                    "the server's certificate ({subject}) is an authority's own (CA:TRUE), and a server needs one that an \
                     authority issued"
                ),
                other => format!("the server's certificate ({subject}) cannot be used: {}", Printed(&other)),
            }),
            _ => None,
        }
    }
}

/// The subject of a certificate.
pub fn subject_of(der: &CertificateDer<'_>) -> Option<String> {
    X509Certificate::from_der(der).ok().map(|(_, certificate)| certificate.subject().to_string())
}

/// Subject and issuer of the first certificate in a PEM text.
pub fn subject_and_issuer(pem: &str) -> Option<(String, String)> {
    let der = CertificateDer::pem_slice_iter(pem.as_bytes()).flatten().next()?;
    let (_, certificate) = X509Certificate::from_der(&der).ok()?;
    Some((certificate.subject().to_string(), certificate.issuer().to_string()))
}

/// Formats a distinguished name from a server's list of authorities.
pub fn name_text(der: &[u8]) -> Option<String> {
    x509_parser::x509::X509Name::from_der(der).ok().map(|(_, name)| name.to_string())
}

/// The names for which a certificate is valid.
pub fn names_of(certificate: &X509Certificate<'_>) -> Vec<String> {
    use x509_parser::extensions::GeneralName;
    let listed = certificate.subject_alternative_name().ok().flatten();
    let names = listed.iter().flat_map(|list| &list.value.general_names).filter_map(|name| match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        GeneralName::IPAddress(bytes) => match bytes.len() {
            4 => <[u8; 4]>::try_from(*bytes).ok().map(|ip| std::net::Ipv4Addr::from(ip).to_string()),
            _ => <[u8; 16]>::try_from(*bytes).ok().map(|ip| std::net::Ipv6Addr::from(ip).to_string()),
        },
        _ => None,
    });
    let names: Vec<String> = names.collect();
    if names.is_empty() { vec![NO_NAME.to_owned()] } else { names }
}

struct Printed<'a>(&'a rustls::CertificateError);

impl fmt::Display for Printed<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair};

    use super::*;

    /// Certificates as created by `openssl req -x509`, each with its problem.
    #[test]
    fn what_a_server_s_certificate_lacks_is_said_in_words() {
        let check = |is_ca: bool, names: &[&str], expected: Option<&str>| {
            let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
            let mut params = CertificateParams::new(names).unwrap();
            params.distinguished_name.push(DnType::CommonName, "alpha");
            if is_ca {
                params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            }
            let made = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
            let shown = Shown { server: vec![made.der().clone()], accepts: Vec::new() };
            let fault = shown.fault("192.0.2.1", Some((Path::new("ca.crt"), &made.pem())));
            match expected {
                None => assert_eq!(fault, None),
                Some(part) => assert!(fault.as_ref().is_some_and(|fault| fault.contains(part)), "{fault:?}: {part}"),
            }
        };
        check(false, &["192.0.2.1"], None);
        check(false, &["192.0.2.2"], Some("is for 192.0.2.2, and the endpoint says 192.0.2.1"));
        check(false, &[], Some("only names in subjectAltName count"));
        check(true, &["192.0.2.1"], Some("an authority's own (CA:TRUE)"));
    }

    /// Without the issuer in the message, a bundle that contains it was reported as correct.
    #[test]
    fn an_issuer_that_expired_is_called_so() {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "old");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_after = rcgen::date_time_ymd(2024, 1, 1);
        let issuer = rcgen::CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let leaf = CertificateParams::new(vec!["a.test".to_owned()]).unwrap();
        let leaf = leaf.signed_by(&KeyPair::generate().unwrap(), &issuer).unwrap();
        let shown = Shown { server: vec![leaf.der().clone()], accepts: Vec::new() };
        let (_, new) = crate::authority::Authority::create("new").unwrap();
        let fault = shown.fault("a.test", Some((Path::new("ca.crt"), &(issuer.pem() + &new.certificate)))).unwrap();
        assert!(fault.contains("ca.crt holds CN=old, which expired on Jan"), "{fault}");
    }
}
