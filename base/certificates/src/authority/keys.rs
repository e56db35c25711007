//! Reads the private key of an authority in the forms that other tools write. `ring` itself takes PKCS #8 only.

use rcgen::KeyPair;
use rustls::pki_types::{PrivateKeyDer, pem::PemObject};
use yasna::models::ObjectIdentifier;

const RSA: &[u64] = &[1, 2, 840, 113_549, 1, 1, 1];
const ELLIPTIC_CURVE: &[u64] = &[1, 2, 840, 10_045, 2, 1];
const P256: &[u64] = &[1, 2, 840, 10_045, 3, 1, 7];
const P384: &[u64] = &[1, 3, 132, 0, 34];

pub(super) fn parse(text: &str) -> Result<KeyPair, rcgen::Error> {
    match PrivateKeyDer::from_pem_slice(text.as_bytes()) {
        Ok(PrivateKeyDer::Pkcs1(key)) => wrapped(key.secret_pkcs1_der(), RSA, None),
        Ok(PrivateKeyDer::Sec1(key)) => {
            let on = |curve| wrapped(key.secret_sec1_der(), ELLIPTIC_CURVE, Some(curve));
            on(P256).or_else(|_| on(P384))
        }
        _ => KeyPair::from_pem(text),
    }
}

/// Loads a key as the PrivateKeyInfo of RFC 5208: a version, the algorithm, and the key.
fn wrapped(key: &[u8], algorithm: &[u64], curve: Option<&[u64]>) -> Result<KeyPair, rcgen::Error> {
    KeyPair::try_from(yasna::construct_der(|writer| {
        writer.write_sequence(|info| {
            info.next().write_u8(0);
            info.next().write_sequence(|identifier| {
                identifier.next().write_oid(&ObjectIdentifier::from_slice(algorithm));
                match curve {
                    Some(curve) => identifier.next().write_oid(&ObjectIdentifier::from_slice(curve)),
                    None => identifier.next().write_null(),
                }
            });
            info.next().write_bytes(key);
        });
    }))
}
