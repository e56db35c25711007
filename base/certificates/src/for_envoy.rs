//! Checks certificates as Envoy does when it loads them.

use std::path::Path;

use x509_parser::oid_registry::{OID_EC_P256, OID_NIST_EC_P384, OID_NIST_EC_P521};
use x509_parser::prelude::X509Certificate;
use x509_parser::public_key::PublicKey;

use crate::CertificateError;
use crate::files::{certificates, parse, private_key};

const MIN_RSA_BITS: usize = 2048;
/// The extension by which a certificate demands an answer of OCSP in each handshake (RFC 7633).
const TLS_FEATURE: &str = "1.3.6.1.5.5.7.1.24";

/// Checks a chain and its key for Envoy, which knows more kinds of keys, and serves one that has expired.
///
/// # Errors
/// If either cannot be read, the key is too weak, or they do not belong together. The paths are only for messages.
pub fn check_pair((cert, cert_text): (&Path, &str), (key, key_text): (&Path, &str)) -> Result<(), CertificateError> {
    check_line_ends(cert, cert_text)?;
    let (chain, key_der) = (certificates(cert, cert_text)?, private_key(key, key_text)?);
    let leaf = parse(cert, &chain[0])?;
    let unusable = |why: &str| CertificateError::Unusable {
        path: cert.to_owned(),
        subject: leaf.subject().to_string(),
        why: why.to_owned(),
    };
    let public = leaf.public_key().parsed().map_err(|_| unusable("its public key is damaged"))?;
    if let Some(why) = why_refused(&leaf, &public) {
        return Err(unusable(why));
    }
    let public_part = match &public {
        PublicKey::RSA(rsa) => Some(rsa.modulus),
        PublicKey::EC(point) => Some(point.data()),
        _ => None,
    };
    // Private keys repeat their public part, which tells enough of those that cannot be loaded here.
    let repeats = |part: &[u8]| key_der.secret_der().windows(part.len().max(1)).any(|window| window == part);
    let signer = crate::crypto_provider().key_provider.load_private_key(key_der.clone_key());
    let is_mismatch = match signer {
        Ok(signer) => signer.public_key().is_some_and(|of_key| *of_key != *leaf.public_key().raw),
        Err(_) => !public_part.is_some_and(repeats),
    };
    if is_mismatch { Err(CertificateError::Mismatch { cert: cert.to_owned(), key: key.to_owned() }) } else { Ok(()) }
}

/// How many alternative names the certificates of a chain have. Those that cannot be read have none.
pub fn count_names(chain: &str) -> usize {
    let path = Path::new("");
    let count = |der| Some(parse(path, der).ok()?.subject_alternative_name().ok()??.value.general_names.len());
    let all = certificates(path, chain).unwrap_or_default();
    all.iter().filter_map(count).sum()
}

/// Checks authorities for Envoy, which passes over those that have expired.
///
/// # Errors
/// If there is none, or one cannot be read. The path is only for messages.
pub fn check_bundle(path: &Path, text: &str) -> Result<(), CertificateError> {
    check_line_ends(path, text)?;
    certificates(path, text).map(drop)
}

/// `cat` makes such a line of files without a last newline.
fn check_line_ends(path: &Path, text: &str) -> Result<(), CertificateError> {
    if text.contains("-----END CERTIFICATE----------BEGIN") {
        let why = "the next block begins in its last line: put a newline between them".to_owned();
        return Err(CertificateError::Damaged { path: path.to_owned(), what: "PEM block", why });
    }
    Ok(())
}

fn why_refused(leaf: &X509Certificate<'_>, public: &PublicKey<'_>) -> Option<&'static str> {
    let curve = leaf.public_key().algorithm.parameters().and_then(|parameters| parameters.as_oid().ok());
    let has_usual_curve = curve.is_some_and(|curve| [OID_EC_P256, OID_NIST_EC_P384, OID_NIST_EC_P521].contains(&curve));
    let may_sign = leaf.key_usage().ok().flatten().is_none_or(|usage| usage.value.digital_signature());
    let has_name =
        leaf.subject().iter_common_name().next().is_some() || matches!(leaf.subject_alternative_name(), Ok(Some(_)));
    let must_staple = leaf.extensions().iter().any(|extension| extension.oid.to_id_string() == TLS_FEATURE);
    match public {
        PublicKey::RSA(rsa) if rsa.key_size() < MIN_RSA_BITS => Some("RSA needs 2048 bits or more"),
        PublicKey::EC(_) if !has_usual_curve => Some("its curve is none of P-256, P-384 and P-521"),
        PublicKey::EC(_) if !may_sign => Some("its key usage lacks digitalSignature"),
        _ if !has_name => Some("it has neither a common name nor alternative names"),
        _ if must_staple => Some("it demands OCSP stapling: issue one without Must-Staple"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, CustomExtension, DistinguishedName, KeyPair, KeyUsagePurpose};

    use super::*;

    fn texts(change: fn(&mut CertificateParams)) -> [String; 2] {
        let mut params = CertificateParams::new(["a.test".to_owned()]).unwrap();
        params.distinguished_name = DistinguishedName::new();
        change(&mut params);
        let key = KeyPair::generate().unwrap();
        [params.self_signed(&key).unwrap().pem(), key.serialize_pem()]
    }

    fn refusal([chain, key]: [String; 2]) -> String {
        let checked = check_pair(("tls.crt".as_ref(), &chain), ("tls.key".as_ref(), &key));
        checked.err().map(|error| error.to_string()).unwrap_or_default()
    }

    #[test]
    fn the_names_of_all_certificates_count() {
        let [chain, _] = texts(|_| {});
        assert_eq!([chain.repeat(3).as_str(), "nonsense"].map(count_names), [3, 0]);
    }

    #[test]
    fn what_envoy_would_refuse_is_named() {
        assert_eq!(refusal(texts(|_| {})), "");
        assert!(refusal(texts(|params| params.subject_alt_names.clear())).contains("neither a common name"));
        assert!(
            refusal(texts(|params| params.key_usages.push(KeyUsagePurpose::KeyAgreement))).contains("digitalSignature")
        );
        let stapled = texts(|params| {
            let status_request = vec![0x30, 3, 2, 1, 5];
            params
                .custom_extensions
                .push(CustomExtension::from_oid_content(&[1, 3, 6, 1, 5, 5, 7, 1, 24], status_request));
        });
        assert!(refusal(stapled).contains("Must-Staple"));
        let [chain, key] = texts(|_| {});
        assert!(refusal([chain.trim_end().repeat(2), key]).contains("put a newline between them"));
        let cut_off = texts(|_| {}).map(|text| text.replace("-----END CERTIFICATE-----", ""));
        assert!(refusal(cut_off).contains("no line that begins with -----END"));
    }
}
