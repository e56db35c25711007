//! Replaces an authority without a moment in which a peer is refused.
//!
//! ```text
//!   before          during the overlap                              afterwards
//!   trusted: old    trusted: new, new as signed by old, old         trusted: new
//!   shown:   leaf   shown:   leaf of new, new as signed by old      shown:   leaf of new
//! ```
//! The old authority signs the new one, so peers that know only the old one accept the new certificates. They need no
//! change until the overlap ends.

use rcgen::KeyPair;

use super::{Authority, AuthorityError, CertifiedKey, VALIDITY, authority_params};
use crate::Details;

// === impl Authority ===

impl Authority {
    /// Creates the successor of this authority, and begins the overlap.
    ///
    /// # Errors
    ///
    /// [`AuthorityError::Make`].
    pub fn rotate(&self) -> Result<CertifiedKey, AuthorityError> {
        let name = next_name(&Details::first(&self.certificate).ok_or(AuthorityError::Certificate)?.common_name);
        let failed = |source| AuthorityError::Make { name: name.clone(), source };
        let (key, mut params) = (KeyPair::generate().map_err(failed)?, authority_params(&name, VALIDITY));
        let own = params.self_signed(&key).map_err(failed)?.pem();
        params.use_authority_key_identifier_extension = true;
        let link = params.signed_by(&key, &self.issuer).map_err(failed)?.pem();
        Ok(CertifiedKey { certificate: format!("{own}{link}{}", self.certificate), key: key.serialize_pem() })
    }

    /// Whether its predecessor is still trusted.
    pub fn is_rotating(&self) -> bool {
        self.link().is_some()
    }

    /// The certificates to trust once the overlap has ended.
    pub fn without_predecessor(&self) -> String {
        let link = self.link();
        let goes = |one: &Details| link.as_ref().is_some_and(|link| link == one || link.is_signed_by(one));
        Details::all(&self.certificate).iter().filter(|one| !goes(one)).map(Details::pem).collect()
    }

    /// Adds what peers of the predecessor need to accept a certificate.
    pub(super) fn with_chain(&self, certificate: String) -> String {
        certificate + &self.link().as_ref().map(Details::pem).unwrap_or_default()
    }

    /// Our certificate as the predecessor has signed it.
    fn link(&self) -> Option<Details> {
        let mut all = Details::all(&self.certificate).into_iter();
        let own = all.next()?;
        all.find(|other| other.public_key == own.public_key && other.issuer != own.issuer)
    }
}

/// Counts the generation in the name: clients find an issuer by its name, and people tell authorities apart by it.
fn next_name(name: &str) -> String {
    let numbered = name.rsplit_once(" #").and_then(|(base, number)| Some((base, number.parse::<u16>().ok()?)));
    let (base, number) = numbered.unwrap_or((name, 1));
    format!("{base} #{}", u32::from(number) + 1)
}
